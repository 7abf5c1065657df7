version: 1
name: address-of-another-cluster
about: >
  A node crashes, and its address is reassigned to a node from a different cluster with the same
  name. The first cluster keeps looking for its dead member at that address, but the two clusters
  share no contact point and must never merge.
cost: quick
duration: 90s
nodes:
  groups:
    - {name: first, count: 3, contacts: n1}
    - {name: second, count: 2, contacts: n4}
timeline:
  - {id: crash, at: 15s, crash: n3}
  - {id: moves, at: 25s, readdress: {node: n5, to: n3}}
expect:
  always:
    - {never: {who: n1..n3, as: alive, by: n4..n5}}
    - {never: {who: n4..n5, as: alive, by: n1..n3}}
  eventually:
    - {within: 10s, of: moves.start, seen: {who: n4..n5, as: alive, by: n4..n5}}
  finally:
    - {after: 20s, seen: {who: n4..n5, as: unknown, by: n1..n3}}
    - {after: 20s, seen: {who: n1..n3, as: unknown, by: n4..n5}}
