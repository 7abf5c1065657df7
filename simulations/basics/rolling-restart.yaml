version: 1
name: rolling-restart
about: >
  Five nodes restart in turn, each staying down for 3 s. Within 5 s of each restart, every view must
  be complete and show the node's new generation.
cost: quick
duration: 90s
nodes:
  count: 5
  contacts: n1..n2
timeline:
  - {id: roll, at: 10s, rolling_restart: {nodes: all, down: 3s, gap: 5s}}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 4s, of: 13s, views: truth}
    - {within: 4s, of: 21s, views: truth}
    - {within: 4s, of: 29s, views: truth}
    - {within: 4s, of: 37s, views: truth}
    - {within: 5s, of: roll.end, views: truth}
  finally:
    - {after: 10s, views: truth}
