version: 1
name: tuning-default
about: >
  Ten nodes run on a LAN with the default settings. An idle node may send at most 170 bytes per
  second, and the cluster must ride out a 9.9 s pause without declaring anyone dead. Every member
  must detect a killed process within 0.5 s and a lost host within 13 s.
cost: quick
duration: 130s
nodes:
  count: 10
  tls: true
timeline:
  - {id: pause, at: 80s, pause: n8, for: 9.9s}
  - {id: kill, at: 100s, crash: n9}
  - {id: silence, at: 110s, vanish: n10}
expect:
  always:
    - {traffic: {messages: 3, bytes: 170}, from: 20s, until: pause.start}
    - {never: {who: all, as: dead}, until: kill.start}
    - {no_false_positives: all}
  eventually:
    - {within: 500ms, of: kill.start, seen: {who: n9, as: dead}}
    - {within: 13s, of: silence.start, seen: {who: n10, as: dead}}
  finally:
    - {views: truth}
