version: 1
name: expired-certificate
about: >
  A node tries to join with a certificate that has just expired. It must be refused with
  CertificateExpired and stop without ever becoming a member.
cost: quick
duration: 40s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 4}
    - {name: late, count: 1, start: {at: 10s}, certificate: {valid: 5s}}
expect:
  always:
    - {never: {who: n5, as: alive}}
  eventually:
    - {within: 5s, of: 10s, refused: {who: n5, code: CertificateExpired}}
    - {within: 5s, of: 10s, stopped: n5}
  finally:
    - {after: 10s, views: truth}
    - {after: 5s, seen: {who: n5, as: unknown}}
