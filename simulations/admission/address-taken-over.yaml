version: 1
name: address-taken-over
about: >
  A node crashes and a new node starts at the same address. The other members must tell the two
  apart, seeing the newcomer as alive and its predecessor as dead.
cost: quick
duration: 80s
nodes:
  groups:
    - {name: first, count: 5}
    - {name: joiner, count: 1, start: {later: true}}
timeline:
  - {id: crash, at: 15s, crash: n3}
  - {id: moves, at: 25s, readdress: {node: n6, to: n3}}
expect:
  always:
    - {never: {who: n3, as: alive}, from: crash.start + 1s}
    - {never: {who: n6, as: dead}}
    - {no_false_positives: all}
  eventually:
    - {within: 10s, of: moves.start, seen: {who: n6, as: alive}}
    - {within: 20s, of: crash.start, seen: {who: n3, as: dead}}
  finally:
    - {after: 15s, views: truth}
