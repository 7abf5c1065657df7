version: 1
name: metadata-spreads
about: >
  All members learn the metadata of the others within seconds, although no datagram contains it. A value
  changes while a third of the cluster is cut off, and is removed later. Nodes that join late get the metadata
  too. A new generation does not have the metadata of the old one.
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
