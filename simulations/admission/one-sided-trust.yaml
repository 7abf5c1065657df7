version: 1
name: one-sided-trust
about: >
  A new node trusts the CA of the cluster, but the cluster does not trust the CA of the node. The node is
  refused, because both sides must trust each other. No member ever sees it.
cost: quick
duration: 40s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 4, certificate: {authority: blue}}
    - {name: joiner, count: 1, start: {at: 8s}, certificate: {authority: green, trusts: [blue]}}
expect:
  always:
    - {never: {who: n5, as: alive}}
  eventually:
    - {within: 5s, of: 8s, refused: {who: n5, code: UnknownIssuer}}
  finally:
    - {after: 10s, views: truth}
    - {after: 5s, seen: {who: n5, as: unknown}}
