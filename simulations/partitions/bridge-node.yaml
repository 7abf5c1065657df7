version: 1
name: bridge-node
about: >
  Two halves reach each other only through one node. Direct probes between the halves fail. No member is
  declared dead, because that node can relay the probes.
cost: quick
duration: 100s
nodes:
  count: 7
timeline:
  - {id: bridge, at: 10s, partition: [n1..n4, n4..n7], for: 45s}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 25s, of: bridge.end, views: truth}
  finally:
    - {after: 25s, views: truth}
