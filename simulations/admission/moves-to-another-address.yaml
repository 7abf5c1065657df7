version: 1
name: moves-to-another-address
about: >
  A node is restarted at another address, as when a container is rescheduled. The contact point probes the previous address for up to
  4 s, because the process there may only pause. Then everybody reaches the node at its new address.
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
