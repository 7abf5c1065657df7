version: 1
name: wall-clock-jump
about: >
  A time server sets every wall clock back by ten minutes, and one of them then jumps an hour ahead.
  Two other nodes have clocks that drift by 500 ppm in opposite directions. None of this may change
  any view, and a later crash must still be detected within a second.
cost: quick
duration: 120s
nodes:
  count: 6
timeline:
  - {at: 16s, clock: {nodes: n3, which: both, drift: 500ppm}}
  - {at: 16s, clock: {nodes: n4, which: both, drift: -500ppm}}
  - {at: 20s, clock: {nodes: all, back: 10m}}
  - {at: 25s, clock: {nodes: n5, ahead: 1h}}
  - {id: crash, at: 60s, crash: n6}
expect:
  always:
    - {unchanged: n1..n5, from: 15s}
    - {unchanged: n6, from: 15s, until: crash.start}
  eventually:
    - {within: 5s, views: truth}
    - {within: 1s, of: crash.start, seen: {who: n6, as: dead}}
  finally:
    - {after: 20s, views: truth}
