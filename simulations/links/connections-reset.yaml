version: 1
name: connections-reset
about: >
  Every five seconds, a firewall resets all connections of one node, and a proxy closes those of another one.
  No member suspects them, because both processes still answer.
cost: quick
duration: 60s
nodes:
  count: 5
timeline:
  - {at: 10s, reset: n2, every: 5s, until: 40s}
  - {at: 12s, restart_proxy: n3, every: 5s, until: 40s}
expect:
  always:
    - {never: {who: all, as: suspect}}
  finally:
    - {after: 10s, views: truth}
