version: 1
name: steady-state
about: >
  Thirty nodes run for ten minutes without a fault. After they have joined, no view changes. The nodes send
  only their regular probes, gossip and syncs.
cost: large
duration: 600s
nodes:
  count: 30
expect:
  always:
    - {unchanged: all, from: 15s}
    - {traffic: {messages: 4, bytes: 512}, from: 30s}
  eventually:
    - {within: 10s, views: truth}
  finally:
    - {after: 15s, views: truth}
