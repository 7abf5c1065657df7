version: 1
name: half-restarted
about: >
  The only contact point is gone. During a partition, all nodes of one half restart, one after the other. The
  other half knows none of the new processes. The halves still merge, because they have the same cluster origin.
cost: quick
duration: 150s
nodes:
  count: 7
  contacts: n1
  tls: true
timeline:
  - {at: 10s, crash: n1}
  - {id: split, at: 20s, partition: [n2..n4, n5..n7], for: 70s}
  - {at: 35s, restart: {nodes: n5, down: 2s}}
  - {at: 50s, restart: {nodes: n6, down: 2s}}
  - {at: 65s, restart: {nodes: n7, down: 2s}}
expect:
  eventually:
    - {within: 15s, of: split.start, views: components}
    - {within: 20s, of: split.end, views: truth}
  finally:
    - {after: 20s, views: truth}
