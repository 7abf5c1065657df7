version: 1
name: two-authorities
about: >
  Six nodes get their certificates from two different CAs, three from each, and every node trusts
  both. They must form a single cluster, and a node that restarts must be able to rejoin it.
cost: quick
duration: 40s
nodes:
  tls: true
  groups:
    - {name: blue, count: 3, certificate: {authority: blue, trusts: [green]}}
    - {name: green, count: 3, certificate: {authority: green, trusts: [blue]}}
timeline:
  - {id: back, at: 15s, restart: {nodes: n5, down: 1s}}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: back.end, views: truth}
  finally:
    - {after: 6s, running: all}
    - {after: 6s, views: truth}
