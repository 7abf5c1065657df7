version: 1
name: pause-while-suspected
about: >
  A node is cut off, and suspects all others. Then it pauses for longer than a suspicion lasts. When it
  continues, it pings the suspects again, because it could not receive their acks. It declares no member
  dead.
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
