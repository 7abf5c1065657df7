version: 1
name: firewall-rewritten
about: >
  The firewall of a host gets new rules every 20 s. Each time, it rejects all traffic of the host for 3 s. For
  each side, the processes of the other side seem to have ended. No member is declared dead.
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
