version: 1
name: connections-reset
about: >
  Every 5 s, a firewall resets all of one node's connections and a restarting proxy closes all of
  another's. Both nodes keep responding, so neither may be suspected.
cost: quick
duration: 60s
nodes:
  count: 5
timeline:
  - {at: 10s, reset: n2, every: 5s, until: 40s}
  - {at: 12s, restart_proxy: n3, every: 5s, until: 40s}
expect:
  always:
    - {never: {who: all, as: suspect}}
  finally:
    - {after: 10s, views: truth}
