version: 1
name: pause-quarter
about: >
  Five of twenty nodes pause for 4 s, as they might for garbage collection. No member may be
  declared dead.
cost: quick
duration: 60s
nodes:
  count: 20
timeline:
  - {id: pause, at: 15s, pause: "random:25%", for: 4s}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 15s, of: pause.end, views: truth}
  finally:
    - {after: 15s, views: truth}
