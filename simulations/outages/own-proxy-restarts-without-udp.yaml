version: 1
name: own-proxy-restarts-without-udp
about: >
  The proxy beside a node restarts in a cluster without UDP. All connections of the node close, and new ones
  are refused for half a second. The node does not take that for the death of all others.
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
