version: 1
name: join-during-partition
about: >
  A new node joins one side of a partition. The other side must learn about it once the partition
  heals.
cost: quick
duration: 110s
nodes:
  groups:
    - {name: first, count: 6}
    - {name: joiner, count: 1, start: {later: true}, contacts: n1}
  tls: true
timeline:
  - {id: split, at: 10s, partition: [[n1..n3, n7], n4..n6], for: 40s}
  - {id: join, at: 30s, start: {nodes: n7}}
expect:
  eventually:
    - {within: 3s, of: join.start, seen: {who: n7, as: alive, by: n1..n3}}
    - {within: 20s, of: split.end, views: truth}
  always:
    - {never: {who: n7, as: alive, by: n4..n6}, until: split.end}
    - {never: {who: n7, as: dead}}
  finally:
    - {after: 20s, views: truth}
