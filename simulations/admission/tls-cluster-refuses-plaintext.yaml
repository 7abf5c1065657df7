version: 1
name: tls-cluster-refuses-plaintext
about: >
  A plaintext node tries to join a cluster that uses TLS. It must be refused with SecurityMismatch
  and stop without ever becoming a member.
cost: quick
duration: 40s
nodes:
  groups:
    - {name: cluster, count: 4, tls: true}
    - {name: outsider, count: 1, start: {at: 8s}}
expect:
  always:
    - {never: {who: n5, as: alive}}
    - {no_false_positives: all}
  eventually:
    - {within: 6s, seen: {who: n1..n4, as: alive, by: n1..n4}}
    - {within: 5s, of: 8s, refused: {who: n5, code: SecurityMismatch}}
    - {within: 5s, of: 8s, stopped: n5}
  finally:
    - {after: 10s, views: truth}
    - {after: 5s, seen: {who: n5, as: unknown}}
