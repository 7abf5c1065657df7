version: 1
name: gossip-keys-of-two-halves
about: >
  During a partition, a node in each half makes a new gossip key. So there are two keys of the same epoch.
  Each half gives its key to a node that restarts. After the partition heals, all nodes have both keys, and
  use the same one.
cost: quick
duration: 170s
nodes:
  count: 6
  contacts: [n1, n4]
  tls: true
timeline:
  - {id: split, at: 10s, partition: [n1..n3, n4..n6], for: 60s}
  - {at: 30s, rotate_keys: [n2, n5]}
  - {at: 50s, restart: {nodes: [n3, n6], down: 1s}}
expect:
  eventually:
    - {within: 20s, of: split.end, views: truth}
    - {within: 60s, of: split.end, gossip_keys: 2}
  finally:
    - {after: 70s, gossip_keys: 2}
    - {after: 70s, views: truth}
