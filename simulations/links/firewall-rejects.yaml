version: 1
name: firewall-rejects
about: >
  A firewall rejects the traffic from three of ten nodes to another one. For these three, the process of that
  node seems to have ended. No member declares it dead, because it answers the others.
cost: quick
duration: 120s
nodes:
  count: 10
timeline:
  - {id: rejects, at: 15s, reject: {a: n1..n3, b: n10}, for: 60s}
  - {at: 15s, reset: n10}
expect:
  always:
    - {never: {who: all, as: dead}}
  finally:
    - {after: 30s, views: truth}
