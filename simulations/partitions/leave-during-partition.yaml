version: 1
name: leave-during-partition
about: >
  A node leaves during a partition, so its own side sees it as having left while the other side
  declares it dead. Neither side may bring it back when the partition heals.
cost: quick
duration: 110s
nodes:
  count: 8
  tls: true
timeline:
  - {id: split, at: 10s, partition: [n1..n4, n5..n8], for: 50s}
  - {at: 35s, leave: n3}
expect:
  always:
    - {never: {who: n3, as: live}, from: split.end}
    - {never: {who: n3, as: dead, by: n1..n4}, from: 35s}
  eventually:
    - {within: 20s, of: split.end, views: truth}
    - {within: 20s, of: split.end, seen: {who: n3, as: left, by: n1..n4}}
    - {within: 50s, of: split.start, seen: {who: n3, as: dead, by: n5..n8}}
  finally:
    - {after: 20s, views: truth}
