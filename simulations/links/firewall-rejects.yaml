version: 1
name: firewall-rejects
about: >
  In a cluster of ten, a firewall rejects all traffic between one node and three of its peers, so to
  those three it looks as if its process has exited. It still responds to everyone else and must not
  be declared dead.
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
