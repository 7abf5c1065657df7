version: 1
name: reorder-duplicate-storm
about: >
  Every second packet overtakes another, and every third datagram arrives twice. Meanwhile, one node restarts.
  Old updates never replace newer ones in a view, and no running member is declared dead.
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
    - {never: {who: n5, as: dead}, from: back.end}
  eventually:
    - {within: 15s, of: back.end, views: truth}
  finally:
    - {after: 20s, views: truth}
