version: 1
name: firewall-rewritten
about: >
  A host's firewall rules are reloaded every 20 s, and each reload rejects all of the host's traffic
  for 3 s. Although each side appears to the other to have exited, no member may be declared dead.
cost: quick
duration: 90s
nodes:
  count: 5
timeline:
  - {id: rewritten, at: 10s, reject: {a: n5, b: not:n5}, for: 3s, every: 20s, times: 3}
expect:
  always:
    - {never: {who: all, as: dead}}
  finally:
    - {after: 20s, views: truth}
