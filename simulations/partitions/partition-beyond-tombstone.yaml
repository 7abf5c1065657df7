version: 1
name: partition-beyond-tombstone
about: >
  Two pairs of nodes are partitioned for 70 minutes, long enough for their tombstones to expire.
  They must merge again when the partition heals, without any restarts.
cost: large
duration: 4320s
nodes:
  count: 4
  contacts: n1..n2
timeline:
  - {id: split, at: 20s, partition: [n1..n2, n3..n4], for: 4200s}
expect:
  eventually:
    - {within: 60s, of: split.start, views: components}
    - {within: 30s, of: split.end, views: truth}
  finally:
    - {after: 40s, views: truth}
