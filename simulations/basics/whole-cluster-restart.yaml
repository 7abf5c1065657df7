version: 1
name: whole-cluster-restart
about: >
  All ten nodes crash simultaneously, then come back in random order over 5 s. They must form a
  single cluster again within 10 s.
cost: quick
duration: 80s
nodes:
  count: 10
  contacts: n1..n3
timeline:
  - {id: outage, at: 15s, crash: all}
  - {id: back, at: 25s, start: {nodes: all, jitter: 5s}}
expect:
  always:
    - {never: {who: all, as: dead}, from: back.end}
  eventually:
    - {within: 10s, views: truth}
    - {within: 10s, of: back.end, views: truth}
  finally:
    - {after: 15s, views: truth}
