version: 1
name: udp-blocked-everywhere
about: >
  The cluster port is open for TCP only, so the members move their gossip to TCP. One host then goes
  silent and another stops receiving packets. Both must be detected about as quickly as with UDP
  disabled, and the healthy members must never declare each other dead.
cost: quick
duration: 70s
nodes:
  count: 12
timeline:
  - {at: 0s, cut: {a: all, b: all, protocol: udp}}
  - {id: silent, at: 30s, vanish: n12}
  - {id: deaf, at: 50s, oneway: {to: n11}}
expect:
  always:
    - {never: {who: n1..n10, as: dead, by: n1..n10}}
  eventually:
    - {within: 10s, of: silent.start, views: truth}
    - {within: 15s, of: deaf.start, seen: {who: n11, as: dead, by: n1..n10}}
  finally:
    - {seen: {who: n11..n12, as: dead, by: n1..n10}}
