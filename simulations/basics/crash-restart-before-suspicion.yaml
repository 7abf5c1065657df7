version: 1
name: crash-restart-before-suspicion
about: >
  A node crashes and restarts before anyone notices. Its new generation must replace the old one in
  every view within 2 s, without any member being suspected.
cost: quick
duration: 60s
nodes:
  count: 6
  contacts: n1..n2
timeline:
  - {id: back, at: 10s, restart: {nodes: n4}}
expect:
  always:
    - {no_false_positives: all}
    - {never: {who: n4, as: dead}, from: back.end + 2s}
    - {never: {who: all, as: suspect}}
  eventually:
    - {within: 2s, of: back.end, views: truth}
  finally:
    - {after: 5s, views: truth}
