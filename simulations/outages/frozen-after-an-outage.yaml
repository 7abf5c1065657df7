version: 1
name: frozen-after-an-outage
about: >
  A process freezes while every node's probes are still slowed down by a network outage. Although
  its port stays open, it must be removed within 20 s.
cost: quick
duration: 45s
nodes:
  count: 3
timeline:
  - {at: 10s, isolate: all, for: 5s}
  - {id: freeze, at: 17s, pause: n2, for: 25s}
expect:
  eventually:
    - {within: 20s, of: freeze.start, seen: {who: n2, as: dead, by: not:n2}}
  finally:
    - {views: truth}
