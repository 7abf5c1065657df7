version: 1
name: one-way-pair-with-relays
about: >
  No packet from n2 reaches n3, but all other links work. No member is suspected, because other members relay
  the probes.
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
