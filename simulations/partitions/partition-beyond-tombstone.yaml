version: 1
name: partition-beyond-tombstone
about: >
  Two pairs of nodes cannot reach each other for seventy minutes. This is longer than a view keeps a
  tombstone. After the partition heals, they are one cluster again without a restart.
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
