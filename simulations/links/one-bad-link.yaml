version: 1
name: one-bad-link
about: >
  One of eight nodes first loses 80% of its outgoing packets and later stops receiving anything.
  Whatever accusations it makes, the healthy members must never declare each other dead.
cost: quick
duration: 220s
nodes:
  count: 8
timeline:
  - {id: lossy, at: 15s, link: {from: n2, loss: 80%}, for: 90s}
  - {id: deaf, at: 110s, oneway: {to: n2}, for: 60s}
expect:
  always:
    - {never: {who: not:n2, as: dead, by: not:n2}}
  finally:
    - {after: 30s, views: truth}
