version: 1
name: partition-minority
about: >
  A random minority of eleven nodes is cut off for a minute. Neither side declares one of its own members
  dead. After the partition heals, all views are complete.
cost: quick
duration: 130s
nodes:
  count: 11
timeline:
  - {id: split, at: 10s, partition: [minority, rest], for: 60s}
expect:
  eventually:
    - {within: 45s, of: split.start, views: components}
    - {within: 15s, of: split.end, views: truth}
  finally:
    - {after: 15s, views: truth}
