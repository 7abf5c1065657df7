version: 1
name: host-vanishes
about: >
  A host loses power, so it resets no connection and answers nothing. Its member is declared dead within
  twenty seconds. When the host is back, the member joins in a new generation.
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
