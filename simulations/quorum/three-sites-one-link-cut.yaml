version: 1
name: three-sites-one-link-cut
about: >
  Seven voters are spread over three sites, and the link between two of the sites fails. Probes can
  be relayed through the third site, so no member may be declared dead, and every node must still
  reach at least four voters.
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
