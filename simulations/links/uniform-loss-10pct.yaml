version: 1
name: uniform-loss-10pct
about: >
  Every link drops 10% of its packets throughout the run (SWIM, figure 4). No member may be declared
  dead.
cost: quick
duration: 360s
nodes:
  count: 16
network:
  default: {loss: 10%}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 20s, views: truth}
  finally:
    - {after: 20s, seen: {who: all, as: live}}
