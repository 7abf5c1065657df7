version: 1
name: moves-to-another-address
about: >
  A node restarts at a new address, like a rescheduled container. The contact point first probes the
  old address for up to 4 s in case the process there is only paused, but every member must see the
  restarted node within 5 s.
cost: quick
duration: 70s
nodes:
  groups:
    - {name: cluster, count: 5}
    - {name: spare, count: 1, start: {later: true}}
timeline:
  - {id: moves, at: 15s, readdress: {node: n4, to: n6}}
expect:
  always:
    - {never: {who: n4, as: dead}, from: moves.start + 5s}
    - {no_false_positives: all}
  eventually:
    - {within: 5s, of: moves.start, views: truth}
  finally:
    - {after: 10s, views: truth}
