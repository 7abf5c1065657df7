version: 1
name: switch-restarts-twice
about: >
  A switch fails twice within five minutes, isolating every node for a minute each time. After both
  outages, the members must see each other as alive again within 5 s.
cost: quick
duration: 320s
nodes: {count: 5, tls: true}
timeline:
  - {id: first, at: 20s, isolate: all, for: 60s}
  - {id: second, at: 200s, isolate: all, for: 60s}
expect:
  eventually:
    - {within: 60s, of: first.start, views: components}
    - {within: 5s, of: first.end, views: truth}
    - {within: 60s, of: second.start, views: components}
    - {within: 5s, of: second.end, views: truth}
  finally:
    - {after: 30s, views: truth}
