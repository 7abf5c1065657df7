version: 1
name: partition-halves
about: >
  Two halves of twelve nodes cannot reach each other for a minute. Each half sees exactly its own members as
  alive. They are one cluster again within fifteen seconds after the partition heals.
cost: quick
duration: 120s
nodes:
  count: 12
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
