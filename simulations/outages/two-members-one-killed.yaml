version: 1
name: two-members-one-killed
about: >
  One of two processes is killed. The other one knows that within a second, although no member can confirm it.
cost: quick
duration: 14s
nodes:
  count: 2
timeline:
  - {id: killed, at: 10s, crash: n2}
expect:
  eventually:
    - {within: 1s, of: killed.start, seen: {who: n2, as: dead}}
  finally:
    - {after: 2s, views: truth}
