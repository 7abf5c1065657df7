version: 1
name: majorities-ring
about: >
  Seven nodes form a ring in which each can reach only its two nearest neighbours on either side,
  giving every node a different majority. Probes can still be relayed, so no member may be declared
  dead.
cost: quick
duration: 120s
nodes:
  count: 7
  tls: true
timeline:
  - {id: ring, at: 10s, majorities_ring: all, for: 60s}
expect:
  always:
    - {never: {who: all, as: dead}}
  finally:
    - {after: 15s, views: truth}
