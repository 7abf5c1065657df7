version: 1
name: heal-behind-rejecting-firewall
about: >
  A partition in a large cluster heals, and the smaller side's tombstones spread to the larger side.
  There, a firewall is rejecting connections between two groups of nodes, and one host briefly
  rejects all traffic. Even so, members of the larger side must never declare each other dead.
cost: large
duration: 75s
nodes:
  count: 120
timeline:
  - {at: 10s, reject: {a: n2..n20, b: n41..n70}, for: 60s}
  - {id: split, at: 15s, partition: [n1..n110, n111..n120], for: 45s}
  - {at: 60s, reject: {a: n80, b: "not:n80"}, for: 3s}
expect:
  always:
    - {never: {who: n1..n110, as: dead, by: n1..n110}}
  finally:
    - {after: 4s, views: truth}
