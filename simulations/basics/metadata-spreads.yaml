version: 1
name: metadata-spreads
about: >
  Every node sets a metadata value, which must reach all members within seconds even though
  datagrams never carry metadata. One node then changes its value while a third of the cluster is
  cut off, and another removes its own, and both updates must reach everyone. Finally, a restarted
  node must receive the other members' metadata but lose what its previous generation had set.
cost: quick
duration: 100s
nodes:
  count: 12
timeline:
  - {at: 5s, metadata: {nodes: all, key: zone, value: blue}}
  - {at: 10s, for: 20s, partition: [n1..n8, n9..n12]}
  - {at: 12s, metadata: {nodes: n2, key: zone, value: green}}
  - {id: removed, at: 60s, metadata: {nodes: n3, key: zone}}
  - {id: back, at: 70s, restart: {nodes: n12}}
expect:
  eventually:
    - {within: 9s, metadata: {who: all, key: zone, value: blue}}
    - {within: 16s, metadata: {who: n2, key: zone, value: green, by: n1..n8}}
    - {within: 59s, metadata: {who: n2, key: zone, value: green}}
    - {within: 4s, of: removed.end, metadata: {who: n3, key: zone}}
    - {within: 10s, of: back.end, metadata: {who: n12, key: zone}}
    - {within: 4s, of: back.end, metadata: {who: n4..n11, key: zone, value: blue, by: n12}}
  finally:
    - {after: 10s, metadata: {who: n2, key: zone, value: green}}
    - {after: 10s, metadata: {who: n4, key: zone, value: blue}}
    - {after: 10s, views: truth}
