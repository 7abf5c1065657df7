version: 1
name: partition-thirds
about: >
  Three thirds of a cluster cannot reach each other, and become three clusters. They merge when the partition
  heals.
cost: quick
duration: 150s
nodes:
  count: 9
timeline:
  - {id: split, at: 10s, partition: [n1..n3, n4..n6, n7..n9], for: 80s}
expect:
  eventually:
    - {within: 60s, of: split.start, views: components}
    - {within: 20s, of: split.end, views: truth}
  finally:
    - {after: 20s, views: truth}
