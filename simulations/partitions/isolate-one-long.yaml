version: 1
name: isolate-one-long
about: >
  One node is isolated for five minutes and declares everyone else dead. The other members keep
  looking for it, so it must rejoin within 15 s of the network recovering, without a restart.
cost: quick
duration: 400s
nodes:
  count: 5
  contacts: n1..n2
  tls: true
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
