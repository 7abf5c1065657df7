version: 1
name: one-way-in-loss
about: >
  From time to time, one of thirty nodes receives no packets (Rapid, figure 9). The others may declare it
  dead, but its accusations remove no other member. In the end, it is a member again.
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
