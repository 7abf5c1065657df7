version: 1
name: restart-hears-of-predecessor-late
about: >
  A plaintext contact point restarts with its clock 45 s behind, and its network only comes up 36 s
  later. By then, the previous process's generation is no longer in the future, but the node must
  still rejoin instead of taking that process for its replacement.
cost: quick
duration: 150s
nodes:
  count: 4
  tls: false
  contacts: n1
timeline:
  - {at: 5s, clock: {nodes: n1, back: 45s}}
  - {at: 24s, isolate: n1, for: 40s}
  - {at: 25s, restart: {nodes: n1, down: 3s}}
expect:
  finally:
    - {after: 30s, running: all}
    - {after: 30s, views: truth}
