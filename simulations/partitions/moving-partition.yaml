version: 1
name: moving-partition
about: >
  Eight nodes are isolated two at a time, with each pair losing the network before the previous pair
  is back. Every view must be complete within 25 s of the last pair returning.
cost: quick
duration: 150s
nodes:
  count: 8
  contacts: [n1, n5]
  tls: true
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
