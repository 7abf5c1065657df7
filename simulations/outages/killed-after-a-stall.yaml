version: 1
name: killed-after-a-stall
about: >
  A process runs out of memory, stalls for a second and is killed, so the kernel resets any
  connections with unread data. The other members must still know within a second. About one seed in
  2,000 fails (94, for example) because the process starts a sync less than a millisecond before it
  stalls.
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
