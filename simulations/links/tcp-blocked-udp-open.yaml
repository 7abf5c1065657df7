version: 1
name: tcp-blocked-udp-open
about: >
  All TCP traffic is blocked for a minute while UDP keeps working. No member may be suspected, and a
  node that starts during the outage must join once TCP is back.
cost: quick
duration: 130s
nodes:
  groups:
    - {name: first, count: 6}
    - {name: joiner, count: 1, start: {at: 30s}}
timeline:
  - {id: stall, at: 15s, cut: {a: all, b: all, protocol: tcp}, for: 60s}
expect:
  always:
    - {never: {who: all, as: dead}}
    - {never: {who: n7, as: alive}, until: stall.end}
    - {never: {who: all, as: suspect}}
  eventually:
    - {within: 25s, of: stall.end, views: truth}
  finally:
    - {after: 25s, views: truth}
