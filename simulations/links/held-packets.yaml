version: 1
name: held-packets
about: >
  A middlebox holds back every packet from one half of the cluster to the other for 4 s, then
  delivers them all. The late packets must not be mistaken for fresh ones, and no member may be
  declared dead.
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
