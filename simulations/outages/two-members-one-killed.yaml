version: 1
name: two-members-one-killed
about: >
  One node in a two-node cluster is killed. The survivor must know within a second, even though
  there is nobody left to confirm it.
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
