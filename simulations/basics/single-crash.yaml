version: 1
name: single-crash
about: >
  One of ten nodes crashes. The nine others declare it dead, and no other member.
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
