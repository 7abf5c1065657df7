version: 1
name: frozen-contact-points
about: >
  Twenty workers join through a list of 65 addresses, seven of which belong to frozen processes.
  Those accept connections but never answer, which mustn't hold up any join.
cost: large
duration: 70s
nodes:
  groups:
    - {name: workers, count: 65, role: gateway, contacts: n1..n3}
    - {name: joiners, count: 20, role: gateway, contacts: n1..n65, start: {later: true}}
timeline:
  - {at: 15s, pause: n59..n65}
  - {id: join, at: 45s, start: {nodes: "group:joiners", jitter: 1s}}
expect:
  eventually:
    - {within: 4s, of: join.start, reachability: {who: "group:joiners", as: connected}}
  finally:
    - {after: 10s, views: truth}
