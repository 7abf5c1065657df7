version: 1
name: shared-certificate-renewed
about: >
  Five voters share one certificate. They get its successor, which has another key, one after the other. No
  node loses the majority.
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
