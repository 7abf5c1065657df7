version: 1
name: lifeguard-threshold
about: >
  Four of thirty nodes pause for four seconds, as in Lifeguard's threshold experiment. No member is declared
  dead, because a suspicion lasts longer.
cost: quick
duration: 80s
nodes:
  count: 30
  service_time: 50us
timeline:
  - {id: anomaly, at: 20s, pause: "random:4", for: 4s}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 20s, of: anomaly.end, views: truth}
  finally:
    - {after: 20s, views: truth}
