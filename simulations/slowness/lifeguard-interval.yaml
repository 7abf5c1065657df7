version: 1
name: lifeguard-interval
about: >
  As in the Lifeguard paper's interval experiment, four of thirty nodes alternate between pausing
  for 2 s and running for 250 ms, so their timers fire late while acks sit unread. No healthy member
  may be declared dead.
cost: large
duration: 180s
nodes:
  count: 30
  service_time: 50us
timeline:
  - {id: anomaly, at: 20s, every: 2300ms, until: 110s, for: 2048ms, pause: n5..n8}
expect:
  always:
    - {never: {who: not:n5..n8, as: dead}}
  eventually:
    - {within: 40s, of: anomaly.end, views: truth}
  finally:
    - {after: 40s, views: truth}
