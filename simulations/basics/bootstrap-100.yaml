version: 1
name: bootstrap-100
about: >
  A hundred nodes start at once with the same contact point. They all know each other within fifteen seconds.
cost: large
duration: 30s
nodes:
  count: 100
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 15s, views: truth}
  finally:
    - {after: 15s, views: truth}
