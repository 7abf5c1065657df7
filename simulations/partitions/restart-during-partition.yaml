version: 1
name: restart-during-partition
about: >
  A node restarts during a partition. Once the partition heals, both halves must see its new
  generation as alive, even though the old one was declared dead.
cost: quick
duration: 110s
nodes:
  count: 8
  contacts: [n1, n5]
  tls: true
timeline:
  - {id: split, at: 10s, partition: [n1..n4, n5..n8], for: 50s}
  - {id: back, at: 30s, restart: {nodes: n3, down: 5s}}
expect:
  always:
    - {never: {who: n3, as: dead, by: n1..n4}, from: back.end + 2s}
    - {never: {who: n3, as: dead}, from: split.end + 10s}
    - {no_false_positives: n3}
  eventually:
    - {within: 20s, of: split.end, views: truth}
  finally:
    - {after: 20s, views: truth}
