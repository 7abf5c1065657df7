version: 1
name: joiner-three-days-behind
about: >
  A node joins with its clock three days behind. It must see, and be seen by, every member within
  5 s, and the same goes for a member that joins after it.
cost: quick
duration: 90s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 4}
    - {name: behind, count: 1, start: {later: true}}
    - {name: joiner, count: 1, start: {at: 50s}}
timeline:
  - {at: 10s, clock: {nodes: n5, back: 3d}}
  - {id: start, at: 20s, start: {nodes: n5}}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 5s, of: start.start, views: truth}
    - {within: 5s, of: 50s, views: truth}
  finally:
    - {after: 20s, views: truth}
