version: 1
name: flapping-partition
about: >
  The link between two halves of a cluster flaps ten times, going down for 5 s and coming back for
  5 s. The cluster must be whole again within 20 s of the last outage.
cost: quick
duration: 170s
nodes:
  count: 8
  tls: true
timeline:
  - {id: flap, at: 10s, every: 10s, times: 10, for: 5s, partition: [n1..n4, n5..n8]}
expect:
  eventually:
    - {within: 20s, of: flap.end, views: truth}
  finally:
    - {after: 20s, views: truth}
