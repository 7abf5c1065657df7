version: 1
name: two-authorities
about: >
  Half of the nodes have certificates of one CA, and the others have certificates of another CA. All nodes
  trust both CAs, so they form one cluster.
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
