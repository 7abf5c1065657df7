version: 1
name: contact-points-cut-off
about: >
  Both contact points are cut off from the rest of the cluster. The remaining nodes already know
  each other, so they must stay together without a contact point and merge with the other two once
  the partition heals.
cost: quick
duration: 150s
nodes:
  count: 8
  contacts: n1..n2
  tls: true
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
