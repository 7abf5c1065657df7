version: 1
name: partition-minority
about: >
  Four of eleven nodes, including the contact point, are cut off for a minute. Neither side may
  declare any of its own members dead, and the two must merge within 15 s of the partition healing.
cost: quick
duration: 130s
nodes:
  count: 11
  tls: true
timeline:
  - {id: split, at: 10s, partition: [n1..n4, rest], for: 60s}
expect:
  always:
    - {never: {who: n1..n4, as: dead, by: n1..n4}}
    - {never: {who: n5..n11, as: dead, by: n5..n11}}
  eventually:
    - {within: 45s, of: split.start, views: components}
    - {within: 15s, of: split.end, views: truth}
  finally:
    - {after: 15s, views: truth}
