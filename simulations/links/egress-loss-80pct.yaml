version: 1
name: egress-loss-80pct
about: >
  One node loses 80% of its outgoing packets (Rapid, figure 10), so few of its acks or accusations
  get through. The healthy members must never declare each other dead, and every view must be
  complete again once the link recovers.
cost: quick
duration: 150s
nodes:
  count: 20
timeline:
  - {id: lossy, at: 15s, link: {from: n7, loss: 80%}, for: 60s}
expect:
  always:
    - {never: {who: not:n7, as: dead, by: not:n7}}
  eventually:
    - {within: 30s, of: lossy.end, views: truth}
  finally:
    - {after: 30s, views: truth}
