version: 1
name: crash-during-partition
about: >
  A node crashes during a partition and stays down. The half that never saw the crash must not bring
  it back when the partition heals.
cost: quick
duration: 110s
nodes:
  count: 8
  tls: true
timeline:
  - {id: split, at: 10s, partition: [n1..n4, n5..n8], for: 50s}
  - {at: 30s, crash: n3}
expect:
  always:
    - {never: {who: n3, as: live}, from: split.end}
  eventually:
    - {within: 20s, of: split.end, views: truth}
  finally:
    - {after: 20s, views: truth}
