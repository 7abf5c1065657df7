version: 1
name: wan-two-zones
about: >
  Two zones are connected by a slightly lossy link with 40 ms of latency, and one node in each zone
  crashes. Both zones must detect both crashes within 20 s without declaring anyone else dead.
cost: quick
duration: 80s
nodes:
  groups:
    - {name: a, count: 6, zone: east}
    - {name: b, count: 6, zone: west}
  contacts: [n1, n7]
  config:
    zeebe.broker.cluster.membership.probeTimeout: 250ms
network:
  links:
    - {from: zone:east, to: zone:west, both_ways: true, latency: {dist: lognormal, median: 40ms, p99: 60ms}, loss: 0.1%}
timeline:
  - {id: crash, at: 20s, crash: [n3, n9]}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 15s, views: truth}
    - {within: 20s, of: crash.start, views: truth}
  finally:
    - {after: 25s, views: truth}
