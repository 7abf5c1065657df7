version: 1
name: restart-cut-off-tls
about: >
  A node restarts while its only contact point does not answer it. With TLS, the others recognise it by its id
  and its key, and bring it back into the cluster.
cost: quick
duration: 90s
nodes:
  count: 5
  contacts: n1
  tls: true
timeline:
  - {at: 15s, reject: {a: n1, b: n4}, for: 50s}
  - {id: back, at: 20s, restart: {nodes: n4, down: 2s}}
expect:
  eventually:
    - {within: 10s, of: back.end, seen: {who: n4, as: alive, by: not:n4}}
    - {within: 10s, of: back.end, views: truth}
  finally:
    - {after: 20s, views: truth}
