version: 1
name: single-crash
about: >
  One node in a cluster of ten crashes. The other nine must detect the crash within 15 s without
  declaring anyone else dead.
cost: quick
duration: 60s
nodes:
  count: 10
timeline:
  - {id: crash, at: 10s, crash: "random:1"}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 5s, views: truth}
    - {within: 15s, of: crash.start, views: truth}
  finally:
    - {after: 20s, views: truth}
