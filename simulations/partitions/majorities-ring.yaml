version: 1
name: majorities-ring
about: >
  Seven nodes form a ring. Each reaches only its two nearest neighbours on both sides, so each reaches a
  different majority. No member is declared dead, because other members relay the probes.
cost: quick
duration: 120s
nodes:
  count: 7
timeline:
  - {id: ring, at: 10s, majorities_ring: all, for: 60s}
expect:
  always:
    - {never: {who: all, as: dead}}
  finally:
    - {after: 15s, views: truth}
