version: 1
name: unknown-authority
about: >
  A node presents a certificate issued by a CA that the cluster doesn't trust. It must be refused
  with UnknownIssuer and stop without ever becoming a member.
cost: quick
duration: 40s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 4}
    - {name: outsider, count: 1, start: {at: 8s}, certificate: {authority: elsewhere}}
expect:
  always:
    - {never: {who: n5, as: alive}}
  eventually:
    - {within: 5s, of: 8s, refused: {who: n5, code: UnknownIssuer}}
    - {within: 5s, of: 8s, stopped: n5}
  finally:
    - {after: 10s, views: truth}
    - {after: 5s, seen: {who: n5, as: unknown}}
