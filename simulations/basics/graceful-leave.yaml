version: 1
name: graceful-leave
about: >
  Two of eight nodes leave gracefully. The remaining members must find out within a second and never
  suspect them or declare them dead.
cost: quick
duration: 60s
nodes:
  count: 8
timeline:
  - {id: leave, at: 10s, leave: n3..n4}
expect:
  always:
    - {never: {who: n3..n4, as: dead}}
    - {no_false_positives: all}
    - {never: {who: n3..n4, as: suspect}}
  eventually:
    - {within: 1s, of: leave.start, seen: {who: n3..n4, as: left}}
    - {within: 6s, of: leave.start, stopped: n3..n4}
  finally:
    - {after: 5s, seen: {who: n3..n4, as: left}}
    - {after: 5s, views: truth}
