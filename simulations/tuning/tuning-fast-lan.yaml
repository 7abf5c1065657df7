version: 1
name: tuning-fast-lan
about: >
  Ten nodes run on a quiet LAN with more frequent probes and shorter timeouts than the defaults. An
  idle node may send at most 520 bytes per second, and the cluster must ride out a 3.9 s pause
  without declaring anyone dead. Every member must detect a killed process within 0.5 s and a lost
  host within 5 s.
cost: quick
duration: 110s
nodes:
  count: 10
  tls: true
  config:
    zeebe.broker.cluster.membership:
      probeInterval: 300ms
      gossipInterval: 100ms
      suspicionFloor: 1s
      failureTimeout: 4s
timeline:
  - {id: pause, at: 80s, pause: n8, for: 3.9s}
  - {id: kill, at: 90s, crash: n9}
  - {id: silence, at: 100s, vanish: n10}
expect:
  always:
    - {traffic: {messages: 8, bytes: 520}, from: 20s, until: pause.start}
    - {never: {who: all, as: dead}, until: kill.start}
    - {no_false_positives: all}
  eventually:
    - {within: 500ms, of: kill.start, seen: {who: n9, as: dead}}
    - {within: 5s, of: silence.start, seen: {who: n10, as: dead}}
  finally:
    - {views: truth}
