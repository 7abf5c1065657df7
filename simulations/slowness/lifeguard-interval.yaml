version: 1
name: lifeguard-interval
about: >
  Four of thirty nodes pause for two seconds and run for a quarter of a second, again and again, as in
  Lifeguard's interval experiment. Their timers fire late, while acks wait unread. No healthy member is
  declared dead.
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
