version: 1
name: tuning-wan
about: >
  Ten nodes with round-trip times of about 100 ms run with less frequent probes and longer timeouts
  than the defaults. An idle node may send at most 65 bytes per second, and the cluster must ride
  out a 29.9 s pause without declaring anyone dead. Every member must detect a killed process within
  4 s and a lost host within 35 s.
cost: quick
duration: 240s
nodes:
  count: 10
  tls: true
  config:
    zeebe.broker.cluster.membership:
      probeInterval: 3s
      probeTimeout: 1s
      gossipInterval: 500ms
      gossipFanout: 3
      failureTimeout: 30s
      syncInterval: 30s
network: {default: {latency: 40ms..60ms}}
timeline:
  - {id: pause, at: 120s, pause: n8, for: 29.9s}
  - {id: kill, at: 160s, crash: n9}
  - {id: silence, at: 190s, vanish: n10}
expect:
  always:
    - {traffic: {messages: 1, bytes: 65}, from: 60s, until: pause.start}
    - {never: {who: all, as: dead}, until: kill.start}
    - {no_false_positives: all}
  eventually:
    - {within: 4s, of: kill.start, seen: {who: n9, as: dead}}
    - {within: 35s, of: silence.start, seen: {who: n10, as: dead}}
  finally:
    - {views: truth}
