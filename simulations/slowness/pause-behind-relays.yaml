version: 1
name: pause-behind-relays
about: >
  Two groups of clients can reach three servers but never each other. One client repeatedly pauses
  for 2.5 s, far less than the suspicion floor. It must not be declared dead, even by members that
  have never reached it directly.
cost: quick
duration: 120s
nodes:
  contacts: n1..n3
  config:
    zeebe.broker.cluster.membership.failureTimeout: 60s
    zeebe.broker.cluster.membership.suspicionFloor: 30s
  groups:
    - {name: servers, count: 3}
    - {name: a, count: 4, start: {at: 5s, every: 3s}}
    - {name: b, count: 4, start: {at: 6s, every: 3s}}
timeline:
  - {at: 1s, cut: {a: "group:a", b: "group:b"}, for: 109s}
  - {at: 30s, pause: n5, for: 2500ms, every: 8s, times: 10}
expect:
  always:
    - {never: {who: all, as: dead}}
  finally:
    - {after: 5s, views: truth}
