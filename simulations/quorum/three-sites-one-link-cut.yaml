version: 1
name: three-sites-one-link-cut
about: >
  Seven voters are in three sites, and the link between two sites fails. Relays in the third site keep all
  members alive, and each node reaches at least four voters.
cost: quick
duration: 120s
nodes:
  count: 7
  contacts: all
  config: {zeebe.broker.cluster.clusterSize: 7}
network: {default: {latency: 10ms..15ms}}
timeline:
  - {at: 20s, cut: {a: n1..n3, b: n4..n5}, for: 90s}
expect:
  always:
    - {never: {who: all, as: dead}}
    - {quorum: {who: all, as: majority}, from: 10s}
  finally:
    - {after: 5s, views: truth}
