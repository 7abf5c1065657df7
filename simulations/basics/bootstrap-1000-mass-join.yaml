version: 1
name: bootstrap-1000-mass-join
about: >
  A thousand nodes start within one second with the same contact point. They all know each other within
  fifteen seconds, and no member is declared dead.
cost: large
duration: 30s
nodes:
  count: 1000
  start: {every: 1ms}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 14s, of: 1s, views: truth}
  finally:
    - {after: 20s, views: truth}
