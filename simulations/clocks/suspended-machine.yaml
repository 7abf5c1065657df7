version: 1
name: suspended-machine
about: >
  A machine is suspended for a minute and wakes to find that both its wall clock and its monotonic
  clock have jumped ahead. The node must catch up on its queued messages and rejoin without
  suspecting any other member.
cost: quick
duration: 130s
nodes:
  count: 6
  config: {zeebe.broker.cluster.membership.probeTimeout: 250ms}
network: {default: {latency: 80ms}}
timeline:
  - {at: 10s, pause: n4, for: 60s}
  - {id: wake, at: 69s, clock: {nodes: n4, which: both, ahead: 60s}}
expect:
  always:
    - {never: {who: all, as: suspect, by: n4}}
    - {never: {who: not:n4, as: dead}}
  eventually:
    - {within: 20s, of: wake.start, views: truth}
  finally:
    - {after: 20s, views: truth}
