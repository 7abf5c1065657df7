version: 1
name: half-restarted
about: >
  After the only contact point crashes, the cluster is partitioned and every node on one side
  restarts in turn. The other side has never seen any of the new processes, but the two must still
  merge because they share the same cluster origin.
cost: quick
duration: 150s
nodes:
  count: 7
  contacts: n1
  tls: true
timeline:
  - {at: 10s, crash: n1}
  - {id: split, at: 20s, partition: [n1, n2..n4, n5..n7], for: 70s}
  - {at: 35s, restart: {nodes: n5, down: 2s}}
  - {at: 50s, restart: {nodes: n6, down: 2s}}
  - {at: 65s, restart: {nodes: n7, down: 2s}}
expect:
  eventually:
    - {within: 15s, of: split.start, views: components}
    - {within: 20s, of: split.end, views: truth}
  finally:
    - {after: 20s, views: truth}
