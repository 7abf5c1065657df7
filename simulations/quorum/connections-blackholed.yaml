version: 1
name: connections-blackholed
about: >
  A firewall fails over and silently drops all packets on existing connections. Every node must keep
  its majority, and a metadata change must still reach all members within 5 s.
cost: quick
duration: 50s
nodes:
  count: 12
  contacts: n1..n3
  config: {zeebe.broker.cluster.clusterSize: 12}
timeline:
  - {id: failover, at: 20s, blackhole: all}
  - {at: 20s, metadata: {nodes: n9, key: zone, value: east}}
expect:
  always:
    - {quorum: {who: all, as: majority}, from: 10s}
    - {never: {who: all, as: suspect}}
  eventually:
    - {within: 5s, of: failover.start, metadata: {who: n9, key: zone, value: east}}
  finally:
    - {after: 10s, views: truth}
