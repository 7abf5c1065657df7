version: 1
name: udp-blocked-one-way
about: >
  One of three voters stops receiving datagrams. It must keep its majority by probing the other two
  over TCP.
cost: quick
duration: 40s
nodes:
  count: 3
  config: {zeebe.broker.cluster.clusterSize: 3}
timeline:
  - {at: 15s, oneway: {to: n1, protocol: udp}}
expect:
  always:
    - {quorum: {who: all, as: majority}, from: 10s}
  finally:
    - {after: 10s, views: truth}
