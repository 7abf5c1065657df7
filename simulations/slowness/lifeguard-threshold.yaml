version: 1
name: lifeguard-threshold
about: >
  As in the Lifeguard paper's threshold experiment, four of thirty nodes pause for 4 s. That isn't
  long enough for a suspicion to expire, so no member may be declared dead.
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
