version: 1
name: joins-one-by-one
about: >
  Twelve nodes join through two contact points at intervals of about 2 s. Every view must be
  complete soon after the last node starts.
cost: quick
duration: 60s
nodes:
  count: 12
  contacts: n1..n2
  start: {every: 2s, jitter: 500ms}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 5s, of: 23s, views: truth}
  finally:
    - {after: 5s, views: truth}
