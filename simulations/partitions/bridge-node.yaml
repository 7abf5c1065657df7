version: 1
name: bridge-node
about: >
  The two halves of a cluster can only reach each other through a single node. Direct probes between
  them fail, but the bridge node can relay them, so no member may be declared dead.
cost: quick
duration: 100s
nodes:
  count: 7
  tls: true
timeline:
  - {id: bridge, at: 10s, partition: [n1..n4, n4..n7], for: 45s}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 25s, of: bridge.end, views: truth}
  finally:
    - {after: 25s, views: truth}
