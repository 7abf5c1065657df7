version: 1
name: bandwidth-starved
about: >
  Every link is limited to 16 kbit/s and has only a small queue. Thirty nodes must still be able to
  form a cluster and detect a crash.
cost: quick
duration: 100s
nodes:
  count: 30
  start: {every: 100ms}
network:
  default: {bandwidth: 16kbit, queue: 4KB, latency: 5ms}
timeline:
  - {id: crash, at: 40s, crash: n12}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 27s, of: 3s, views: truth}
    - {within: 25s, of: crash.start, views: truth}
  finally:
    - {after: 30s, views: truth}
