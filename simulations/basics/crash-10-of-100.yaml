version: 1
name: crash-10-of-100
about: >
  Ten nodes in a cluster of 100 crash simultaneously. The survivors must detect all ten within 25 s
  without declaring anyone else dead.
cost: large
duration: 70s
nodes:
  count: 100
timeline:
  - {id: crash, at: 20s, crash: "random:10"}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 15s, views: truth}
    - {within: 25s, of: crash.start, views: truth}
  finally:
    - {after: 30s, views: truth}
