version: 1
name: contact-points-cut-off
about: >
  The contact points are cut off from all other nodes. These nodes already know each other. They need no
  contact point to stay one cluster, or to become one again.
cost: quick
duration: 150s
nodes:
  count: 8
  contacts: n1..n2
timeline:
  - {id: split, at: 10s, partition: [n1..n2, rest], for: 80s}
expect:
  always:
    - {never: {who: n3..n8, as: dead, by: n3..n8}}
  eventually:
    - {within: 60s, of: split.start, views: components}
    - {within: 20s, of: split.end, views: truth}
  finally:
    - {after: 20s, views: truth}
