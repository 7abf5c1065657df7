version: 1
name: pause-everybody
about: >
  The whole cluster pauses for a minute, as when a host suspends all its virtual machines. Afterwards, no node
  accuses the others because of their silence.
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
