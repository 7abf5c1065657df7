version: 1
name: one-way-in-loss
about: >
  One of thirty nodes repeatedly stops receiving packets for 20 s at a time (Rapid, figure 9). It
  may be declared dead, but its accusations must not get any healthy member removed, and it must
  rejoin in the end.
cost: quick
duration: 200s
nodes:
  count: 30
timeline:
  - {id: deaf, at: 20s, every: 40s, times: 3, for: 20s, oneway: {to: n9}}
expect:
  always:
    - {never: {who: not:n9, as: dead, by: not:n9}}
  eventually:
    - {within: 30s, of: deaf.end, views: truth}
  finally:
    - {after: 30s, views: truth}
