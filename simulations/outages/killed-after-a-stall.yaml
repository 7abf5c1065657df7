version: 1
name: killed-after-a-stall
about: >
  A process runs out of memory. It stalls for a second and is then killed, so its kernel resets the
  connections with unread data. All members still know within a second. This fails in one of 2,000
  seeds, such as 94, where the process has started a sync less than a millisecond before it stalls.
cost: quick
duration: 30s
nodes:
  count: 3
  config: {zeebe.broker.cluster.clusterSize: 3}
timeline:
  - {at: 19s, pause: n3}
  - {id: killed, at: 20s, crash: n3}
expect:
  eventually:
    - {within: 1s, of: killed.start, seen: {who: n3, as: dead, by: n1..n2}}
  finally:
    - {after: 5s, views: truth}
