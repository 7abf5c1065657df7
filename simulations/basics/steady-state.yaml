version: 1
name: steady-state
about: >
  Thirty nodes run for ten minutes without any faults. Once the cluster has formed, no view may
  change, and traffic must stay at the level of routine probes, gossip and syncs.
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
