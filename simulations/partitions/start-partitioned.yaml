version: 1
name: start-partitioned
about: >
  The network is already partitioned when the nodes start, so each half forms a separate cluster
  around its own contact point. The two clusters must merge when the partition heals.
cost: quick
duration: 90s
nodes:
  count: 8
  contacts: [n1, n5]
  start: {at: 1s}
  tls: true
timeline:
  - {id: split, at: 0s, partition: [n1..n4, n5..n8], for: 30s}
expect:
  always:
    - {no_false_positives: all}
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 10s, views: components}
    - {within: 20s, of: split.end, views: truth}
  finally:
    - {after: 20s, views: truth}
