# seed 1, after 20s, at n1: expect.eventually[0]: not met within 20s: n1 sees 1 live members including itself, expected 2
about: Minimal version of failing that still fails (expect.eventually[0]).
cost: quick
duration: 20s 1ms
expect:
  eventually:
  - views: truth
    within: 20s
name: failing-seed-1-shrunk
nodes:
  config:
    zeebe.broker.cluster.membership.probeInterval: 2s
  count: 2
  tls: true
timeline:
- at: 0s
  isolate: n1
version: 1
