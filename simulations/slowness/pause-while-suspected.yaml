version: 1
name: pause-while-suspected
about: >
  A node is cut off and starts suspecting its peers, then pauses for longer than the suspicion
  timeout. It couldn't have received their acks while paused, so on resuming it must ping them again
  instead of declaring them dead.
cost: quick
duration: 130s
nodes:
  count: 4
timeline:
  - {id: cut, at: 10s, isolate: n1, for: 7s}
  - {id: pause, at: 16s, pause: n1, for: 40s}
expect:
  always:
    - {never: {who: n2..n4, as: dead}}
  eventually:
    - {within: 30s, of: pause.end, views: truth}
  finally:
    - {after: 40s, views: truth}
