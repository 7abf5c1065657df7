version: 1
name: moving-partition
about: >
  A partition moves through the cluster. Each time, another pair of nodes is cut off before the last pair is
  back. In the end, all views are complete.
cost: quick
duration: 150s
nodes:
  count: 8
  contacts: [n1, n5]
timeline:
  - {at: 10s, isolate: n1..n2, for: 25s}
  - {at: 30s, isolate: n3..n4, for: 25s}
  - {at: 50s, isolate: n5..n6, for: 25s}
  - {id: last, at: 70s, isolate: n7..n8, for: 25s}
expect:
  eventually:
    - {within: 25s, of: last.end, views: truth}
  finally:
    - {after: 25s, views: truth}
