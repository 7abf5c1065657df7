version: 1
name: most-killed-at-once
about: 27 of 30 processes are killed at once. The other three know of all deaths within seconds.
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
