version: 1
name: chaos-50
about: >
  Fifty nodes suffer random process and network faults for about two minutes, up to four at a time.
  They must converge on a single cluster within 40 s of the last fault.
cost: large
duration: 190s
nodes:
  count: 50
  contacts: n1..n5
timeline:
  - {id: storm, at: 20s, chaos: {mean_gap: 3s, max_at_once: 4, until: 130s}}
expect:
  finally:
    - {after: 40s, views: truth}
