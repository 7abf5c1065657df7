version: 1
name: pause-one-long
about: >
  A process pauses for 30 s and is declared dead. When it resumes, it must refute its death and
  rejoin without suspecting any other member.
cost: quick
duration: 90s
nodes:
  count: 8
  config: {zeebe.broker.cluster.membership.probeTimeout: 250ms}
network: {default: {latency: 80ms}}
timeline:
  - {id: pause, at: 10s, pause: n3, for: 30s}
expect:
  always:
    - {never: {who: all, as: suspect, by: n3}}
    - {never: {who: not:n3, as: dead}}
  eventually:
    - {within: 20s, of: pause.start, seen: {who: n3, as: dead, by: not:n3}}
    - {within: 15s, of: pause.end, views: truth}
  finally:
    - {after: 20s, views: truth}
