version: 1
name: connections-blackholed-without-udp
about: >
  A firewall forgets all connections of a cluster without UDP. The nodes replace them before the acks of the
  voters expire.
cost: quick
duration: 50s
nodes:
  count: 5
  tls: true
  config: {zeebe.broker.cluster.clusterSize: 5, zeebe.broker.network.udpEnabled: false}
timeline:
  - {id: failover, at: 20s, blackhole: all}
  - {at: 20s, metadata: {nodes: n4, key: zone, value: east}}
expect:
  always:
    - {quorum: {who: all, as: majority}, from: 10s}
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 5s, of: failover.start, metadata: {who: n4, key: zone, value: east}}
  finally:
    - {after: 10s, views: truth}
