version: 1
name: one-sided-trust
about: >
  A joining node trusts the cluster's CA, but the cluster doesn't trust the node's. Trust has to be
  mutual, so the node must be refused and never become a member.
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
