version: 1
name: partitioned-stopped-and-vanished
about: >
  A five-node TLS cluster goes through three faults in turn: a partition into groups of three and
  two, a pause long enough for a suspicion to expire, and a power cut on one host. The partition and
  the power cut must be detected, and the cluster must recover from each fault within seconds.
cost: quick
duration: 47s
nodes:
  count: 5
  tls: true
  config:
    zeebe: {broker: {cluster: {membership: {probeInterval: 300ms, probeTimeout: 100ms, failureTimeout: 2500ms, suspicionFloor: 500ms}}}}
timeline:
  - {id: split, at: 5s, partition: [n1..n3, n4..n5], for: 12s}
  - {id: stopped, at: 26s, pause: n5, for: 4s}
  - {id: gone, at: 35s, vanish: n2}
  - {at: 40s, start: {nodes: n2}}
expect:
  always:
    - {never: {who: n1..n3, as: dead, by: n1..n3}, until: 35s}
    - {never: {who: n4, as: dead, by: n5}}
    - {never: {who: n5, as: dead, by: n4}, until: 26s}
  eventually:
    - {within: 5s, views: truth}
    - {within: 11s, of: split.start, views: components}
    - {within: 8s, of: split.end, views: truth}
    - {within: 4s, of: stopped.end, views: truth}
    - {within: 5s, of: gone.start, seen: {who: n2, as: dead}}
  finally:
    - {after: 6s, views: truth}
