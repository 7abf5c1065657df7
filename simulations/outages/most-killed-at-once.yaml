version: 1
name: most-killed-at-once
about: >
  In a cluster of 30, all but three processes are killed simultaneously. The survivors must detect
  every death within 5 s.
cost: quick
duration: 24s
nodes:
  count: 30
timeline:
  - {id: killed, at: 15s, crash: n4..n30}
expect:
  always:
    - {never: {who: n1..n3, as: dead}}
  eventually:
    - {within: 5s, of: killed.start, views: truth}
  finally:
    - {after: 2s, views: truth}
