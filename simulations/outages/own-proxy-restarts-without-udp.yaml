version: 1
name: own-proxy-restarts-without-udp
about: >
  In a cluster with UDP disabled, a node's sidecar proxy restarts, closing all of its connections
  and refusing new ones for half a second. The node must not conclude that every other member has
  died.
cost: quick
duration: 40s
nodes:
  count: 4
  config: {zeebe.broker.network.udpEnabled: false}
timeline:
  - {at: 15s, reject: {a: n4, b: not:n4}, for: 500ms}
  - {at: 15s, restart_proxy: n4}
expect:
  always:
    - {never: {who: n1..n3, as: dead}}
  finally:
    - {after: 15s, views: truth}
