version: 1
name: egress-loss-80pct
about: >
  One node loses four of five packets that it sends (Rapid, figure 10). So few of its accusations and acks
  reach the others. When its link works again, all views are complete.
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
