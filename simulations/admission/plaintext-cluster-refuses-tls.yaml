version: 1
name: plaintext-cluster-refuses-tls
about: >
  A node with TLS enabled tries to join a plaintext cluster. It must be refused with
  SecurityMismatch and stop without ever becoming a member.
cost: quick
duration: 40s
nodes:
  groups:
    - {name: cluster, count: 4}
    - {name: outsider, count: 1, tls: true, start: {at: 8s}}
expect:
  always:
    - {never: {who: n5, as: alive}}
    - {no_false_positives: all}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: 8s, refused: {who: n5, code: SecurityMismatch}}
    - {within: 5s, of: 8s, stopped: n5}
  finally:
    - {after: 10s, views: truth}
    - {after: 5s, seen: {who: n5, as: unknown}}
