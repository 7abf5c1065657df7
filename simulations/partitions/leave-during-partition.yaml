version: 1
name: leave-during-partition
about: >
  A node leaves while half of the cluster is cut off. That half declares it dead. After the partition heals,
  neither half brings the member back.
cost: quick
duration: 110s
nodes:
  count: 8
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
