version: 1
name: connections-blackholed-without-udp
about: >
  In a cluster with UDP disabled, a firewall loses track of every open connection and silently drops
  its packets. The nodes must reconnect before the voters' last acks expire, so that nobody loses
  the majority.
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
