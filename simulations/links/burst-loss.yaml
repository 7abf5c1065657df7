version: 1
name: burst-loss
about: >
  For 90 s, every link suffers bursts of 90% packet loss, each lasting about 20 packets on average.
  No member may be declared dead.
cost: quick
duration: 150s
nodes:
  count: 12
timeline:
  - {id: bursts, at: 10s, link: {loss: {turns_bad: 1%, turns_good: 5%, loss_when_bad: 90%}}, for: 90s}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 15s, of: bursts.end, views: truth}
  finally:
    - {after: 15s, views: truth}
