version: 1
name: udp-blocked-tcp-open
about: >
  A firewall drops all datagrams of one node, but connections pass. The others probe it over TCP, and no
  member is declared dead.
cost: quick
duration: 90s
nodes:
  count: 6
timeline:
  - {at: 10s, cut: {a: n4, b: all, protocol: udp}, for: 45s}
expect:
  always:
    - {never: {who: all, as: dead}}
  finally:
    - {after: 15s, views: truth}
