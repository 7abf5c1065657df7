version: 1
name: host-vanishes
about: >
  A host loses power and goes silent without resetting its connections. Its node must be declared
  dead within 20 s, then rejoin as a new generation once the host is back.
cost: quick
duration: 90s
nodes:
  count: 8
timeline:
  - {id: outage, at: 10s, vanish: n6, for: 40s}
expect:
  always:
    - {no_false_positives: all}
    - {never: {who: n6, as: dead}, from: outage.end + 5s}
  eventually:
    - {within: 20s, of: outage.start, seen: {who: n6, as: dead}}
    - {within: 5s, of: outage.end, views: truth}
  finally:
    - {after: 10s, views: truth}
