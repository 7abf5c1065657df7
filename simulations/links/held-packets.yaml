version: 1
name: held-packets
about: >
  A middlebox holds back all packets from one half to the other for four seconds, and then delivers them. The
  late packets do not count as new, and no member is declared dead.
cost: quick
duration: 70s
nodes:
  count: 8
timeline:
  - {id: hold, at: 10s, hold: {from: n1..n4, to: n5..n8}, for: 4s}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 15s, of: hold.end, views: truth}
  finally:
    - {after: 20s, views: truth}
