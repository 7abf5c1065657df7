version: 1
name: udp-blocked-tcp-open
about: >
  A firewall drops all UDP traffic to and from one node but lets TCP through. Probes fall back to
  TCP, so no member may be declared dead.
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
