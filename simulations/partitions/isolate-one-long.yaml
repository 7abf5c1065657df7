version: 1
name: isolate-one-long
about: >
  One node is cut off for five minutes, and declares all others dead. It returns without a restart, because
  the others keep looking for it.
cost: quick
duration: 400s
nodes:
  count: 5
  contacts: n1..n2
timeline:
  - {id: alone, at: 10s, isolate: n4, for: 300s}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 60s, of: alone.start, views: components}
    - {within: 15s, of: alone.end, views: truth}
  finally:
    - {after: 20s, views: truth}
