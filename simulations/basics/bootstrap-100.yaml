version: 1
name: bootstrap-100
about: >
  A hundred nodes start simultaneously with the same contact point and must all discover each other
  within 15 s.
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
