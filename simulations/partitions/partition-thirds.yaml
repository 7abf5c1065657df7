version: 1
name: partition-thirds
about: >
  A nine-node cluster is split three ways, and each group carries on as a cluster of its own. The
  groups must merge within 20 s of the partition healing.
cost: quick
duration: 150s
nodes:
  count: 9
  tls: true
timeline:
  - {id: split, at: 10s, partition: [n1..n3, n4..n6, n7..n9], for: 80s}
expect:
  eventually:
    - {within: 60s, of: split.start, views: components}
    - {within: 20s, of: split.end, views: truth}
  finally:
    - {after: 20s, views: truth}
