version: 1
name: chaos-small
about: >
  Five nodes suffer random process and network faults for two minutes, up to two at a time. They
  must converge on a single cluster within 30 s of the last fault.
cost: quick
duration: 190s
nodes:
  count: 5
  contacts: n1..n3
timeline:
  - {id: storm, at: 10s, chaos: {mean_gap: 5s, until: 130s}}
expect:
  finally:
    - {after: 30s, views: truth}
