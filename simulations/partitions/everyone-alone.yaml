version: 1
name: everyone-alone
about: >
  A switch fails, so that no node reaches another one. Six nodes are alone for eighty seconds, and then find
  each other again.
cost: quick
duration: 150s
nodes:
  count: 6
  contacts: n1..n2
timeline:
  - {id: outage, at: 10s, isolate: all, for: 80s}
expect:
  eventually:
    - {within: 75s, of: outage.start, views: components}
    - {within: 20s, of: outage.end, views: truth}
  finally:
    - {after: 25s, views: truth}
