version: 1
name: one-way-pair-with-relays
about: >
  Packets from n2 to n3 are dropped while every other link works normally. Other members can relay
  the probes, so nobody may be suspected.
cost: quick
duration: 80s
nodes:
  count: 6
timeline:
  - {at: 10s, oneway: {from: n2, to: n3}, for: 40s}
expect:
  always:
    - {never: {who: all, as: suspect}}
  finally:
    - {after: 15s, views: truth}
