version: 1
name: refused-by-tls-alert
about: >
  The cluster requires client certificates, and a joining node's certificate won't be valid until
  tomorrow. TLS has no alert for that case and reports the certificate as expired. Since the node
  can see that it hasn't expired, it must keep retrying.
cost: quick
duration: 40s
nodes:
  tls: true
  config: {zeebe.broker.network.security.clientAuth: required}
  groups:
    - {name: cluster, count: 3}
    - {name: early, count: 1, start: {at: 8s}, certificate: {from: 24h}}
expect:
  always:
    - {never: {who: n4, as: alive}}
  eventually:
    - {within: 5s, of: 8s, refused: {who: n4, code: CertificateExpired}}
    - {within: 20s, of: 20s, refused: {who: n4, code: CertificateExpired}}
  finally:
    - {after: 10s, running: n4}
    - {after: 10s, seen: {who: n1..n3, as: alive, by: n1..n3}}
