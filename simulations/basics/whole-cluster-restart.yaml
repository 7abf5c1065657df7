version: 1
name: whole-cluster-restart
about: >
  All ten nodes crash at the same time. They start again within five seconds, in any order. Their new
  generations form one cluster.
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
