version: 1
name: tipping-slowness
about: >
  All of 27 nodes take 96 ms per message for 70 s, while nothing else goes wrong. No member may be
  declared dead.
  This is just below the tipping point.
cost: large
duration: 120s
nodes: {count: 27, service_time: 50us}
timeline:
  - {at: 30s, slow: {nodes: all, factor: 1920}, for: 70s}
expect:
  always:
    - {never: {who: all, as: dead}}
  finally:
    - {views: truth}
