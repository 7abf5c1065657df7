version: 1
name: pause-one-of-two
about: >
  One of two processes pauses for just under failureTimeout and must stay a member. When its host is
  later lost, the other node must not wait nearly as long.
cost: quick
duration: 50s
nodes:
  count: 2
timeline:
  - {at: 10s, pause: n2, for: 9990ms}
  - {id: lost, at: 40s, vanish: n2}
expect:
  always:
    - {never: {who: all, as: dead}, until: lost.start}
  eventually:
    - {within: 5500ms, of: lost.start, seen: {who: n2, as: dead}}
  finally:
    - {views: truth}
