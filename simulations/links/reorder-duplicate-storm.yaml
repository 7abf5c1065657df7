version: 1
name: reorder-duplicate-storm
about: >
  A node restarts while the network is reordering half of all packets and duplicating a third of the
  datagrams. Stale updates must never overwrite newer ones, and no running member may be declared
  dead.
cost: quick
duration: 90s
nodes:
  count: 10
  contacts: n1..n2
network:
  default: {latency: 1ms..80ms, reorder: 50%, duplicate: 33%}
timeline:
  - {id: back, at: 20s, restart: {nodes: n5, down: 3s}}
expect:
  always:
    - {no_false_positives: all}
    - {never: {who: n5, as: dead}, from: back.end + 5s}
  eventually:
    - {within: 15s, of: back.end, views: truth}
  finally:
    - {after: 20s, views: truth}
