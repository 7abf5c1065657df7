version: 1
name: partition-halves
about: >
  A cluster of twelve is split in half for a minute. Each half must end up seeing only its own
  members as alive, and the two must merge within 15 s of the partition healing.
cost: quick
duration: 120s
nodes:
  count: 12
  tls: true
timeline:
  - {id: split, at: 10s, partition: [n1..n6, n7..n12], for: 60s}
expect:
  always:
    - {never: {who: n1..n6, as: dead, by: n1..n6}}
    - {never: {who: n7..n12, as: dead, by: n7..n12}}
  eventually:
    - {within: 45s, of: split.start, views: components}
    - {within: 15s, of: split.end, views: truth}
  finally:
    - {after: 15s, views: truth}
