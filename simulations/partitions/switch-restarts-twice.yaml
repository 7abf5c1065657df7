version: 1
name: switch-restarts-twice
about: >
  A switch fails twice within five minutes, for a minute each time. All members are then marked as flapping.
  They still count as alive as soon as they reach each other.
cost: quick
duration: 320s
nodes: {count: 5}
timeline:
  - {at: 20s, isolate: all, for: 60s}
  - {id: second, at: 200s, isolate: all, for: 60s}
expect:
  eventually:
    - {within: 30s, of: second.end, views: truth}
    - {within: 30s, of: second.end, flapping: all}
  finally:
    - {after: 30s, views: truth}
