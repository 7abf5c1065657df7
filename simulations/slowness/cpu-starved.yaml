version: 1
name: cpu-starved
about: >
  Ten of thirty nodes are starved of CPU and take 100 ms to handle each message. Until they recover,
  they may be declared dead and may declare others dead, but the healthy members must never declare
  each other dead.
cost: quick
duration: 100s
nodes:
  count: 30
  service_time: 50us
timeline:
  - {id: starved, at: 15s, slow: {nodes: n11..n20, factor: 2000}, for: 45s}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 20s, of: starved.end, views: truth}
  finally:
    - {after: 20s, views: truth}
