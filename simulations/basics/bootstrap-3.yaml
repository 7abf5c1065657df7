version: 1
name: bootstrap-3
about: >
  Three nodes start simultaneously, with one of them acting as the contact point. They must discover
  each other within 2 s.
cost: quick
duration: 20s
nodes:
  count: 3
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 2s, views: truth}
  finally:
    - {after: 2s, views: truth}
