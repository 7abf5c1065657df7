version: 1
name: pause-everybody
about: >
  The whole cluster pauses for a minute, as it would if a host suspended all of its virtual
  machines. On resuming, no node may suspect its peers for having been silent.
cost: quick
duration: 120s
nodes:
  count: 6
  config: {zeebe.broker.cluster.membership.probeTimeout: 250ms}
network: {default: {latency: 80ms}}
timeline:
  - {id: pause, at: 10s, pause: all, for: 60s}
expect:
  always:
    - {never: {who: all, as: suspect}}
  eventually:
    - {within: 15s, of: pause.end, views: truth}
  finally:
    - {after: 15s, views: truth}
