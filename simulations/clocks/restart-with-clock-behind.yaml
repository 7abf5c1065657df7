version: 1
name: restart-with-clock-behind
about: >
  A node crashes, and starts again with a wall clock that is ten minutes behind. So its new generation looks
  older than the old one. The node raises its generation, and joins.
cost: quick
duration: 90s
nodes:
  count: 5
timeline:
  - {at: 20s, clock: {nodes: n3, back: 10m}}
  - {id: back, at: 25s, restart: {nodes: n3, down: 5s}}
expect:
  always:
    - {no_false_positives: all}
    - {never: {who: n3, as: dead}, from: back.end + 10s}
  eventually:
    - {within: 15s, of: back.end, views: truth}
  finally:
    - {after: 20s, views: truth}
