version: 1
name: restart-cut-off-tls
about: >
  A node in a TLS cluster restarts while its only contact point is unreachable. The other members
  must recognise it by its id and key and bring it back into the cluster within 10 s.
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
