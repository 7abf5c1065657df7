version: 1
name: certificate-not-yet-valid
about: >
  A node's certificate won't be valid until tomorrow because the CA's clock is a day fast. The node
  must be refused with CertificateNotYetValid and never appear in any view, but it keeps retrying,
  since the certificate will eventually become valid.
cost: quick
duration: 40s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 4}
    - {name: early, count: 1, start: {at: 8s}, certificate: {from: 24h}}
expect:
  always:
    - {never: {who: n5, as: alive}}
  eventually:
    - {within: 5s, of: 8s, refused: {who: n5, code: CertificateNotYetValid}}
    - {within: 20s, of: 20s, refused: {who: n5, code: CertificateNotYetValid}}
  finally:
    - {after: 10s, running: n5}
    - {after: 10s, seen: {who: n1..n4, as: alive, by: n1..n4}}
    - {after: 5s, seen: {who: n5, as: unknown}}
