version: 1
name: bootstrap-1000-mass-join
about: >
  A thousand nodes start within one second, all using the same contact point. They must discover
  each other within 15 s without any member being declared dead.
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
