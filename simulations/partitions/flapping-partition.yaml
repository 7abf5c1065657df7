version: 1
name: flapping-partition
about: >
  The link between two halves fails for five seconds and works for five seconds, ten times. Afterwards, all
  nodes are one cluster.
cost: quick
duration: 170s
nodes:
  count: 8
timeline:
  - {id: flap, at: 10s, every: 10s, times: 10, for: 5s, partition: [n1..n4, n5..n8]}
expect:
  eventually:
    - {within: 20s, of: flap.end, views: truth}
  finally:
    - {after: 20s, views: truth}
