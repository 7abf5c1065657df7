version: 1
name: bootstrap-3
about: >
  Three nodes start at once. One of them is the contact point. They know each other within two seconds.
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
