version: 1
name: shared-certificate-renewed
about: >
  Five voters share one certificate and switch, one at a time, to a replacement with a new key. No
  node may lose the majority during the rollout.
cost: quick
duration: 75s
nodes:
  count: 5
  tls: true
  certificate: {shared: true}
  config: {zeebe.broker.cluster.clusterSize: 5}
timeline:
  - {at: 12s, certificate: {nodes: all, certificate: {shared: true, valid: 9000h}, in_place: true, every: 12s}}
expect:
  always:
    - {quorum: {who: all, as: majority}, from: 10s}
  finally:
    - {after: 5s, views: truth}
