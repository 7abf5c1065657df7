version: 1
name: churn-30pct-per-minute
about: >
  Every ten seconds, two of forty nodes crash, and start again five seconds later. This is almost a third of
  the cluster each minute. The views follow these changes, and lose no running member.
cost: large
duration: 180s
nodes:
  count: 40
  contacts: n1..n5
timeline:
  - {id: churn, at: 20s, every: 10s, until: 130s, for: 5s, crash: "random:5%"}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 20s, of: churn.end, views: truth}
  finally:
    - {after: 25s, views: truth}
