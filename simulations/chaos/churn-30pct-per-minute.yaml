version: 1
name: churn-30pct-per-minute
about: >
  Every 10 s, two of forty nodes crash and restart 5 s later, which turns over 30% of the cluster
  per minute. The views must keep up without any healthy member being declared dead.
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
    # The views must catch up with each restart before the next round of crashes.
    - {within: 4900ms, of: 25s, views: truth}
    - {within: 4900ms, of: 35s, views: truth}
    - {within: 4900ms, of: 45s, views: truth}
    - {within: 4900ms, of: 55s, views: truth}
    - {within: 4900ms, of: 65s, views: truth}
    - {within: 4900ms, of: 75s, views: truth}
    - {within: 4900ms, of: 85s, views: truth}
    - {within: 4900ms, of: 95s, views: truth}
    - {within: 4900ms, of: 105s, views: truth}
    - {within: 4900ms, of: 115s, views: truth}
    - {within: 4900ms, of: 125s, views: truth}
    - {within: 4900ms, of: 135s, views: truth}
    - {within: 1s, of: churn.start, views: truth}
  finally:
    - {after: 25s, views: truth}
