version: 1
name: restart-with-clock-behind
about: >
  A node restarts with its wall clock ten minutes behind, which makes its new generation look older
  than the previous one. It must raise its generation and rejoin within 15 s.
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
