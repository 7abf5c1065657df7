version: 1
name: certificate-not-yet-valid
about: >
  A certificate is valid from tomorrow on, because the clock of its CA is a day ahead. Its node is refused
  with the reason, and no member sees it. The node keeps trying, because the certificate becomes valid by
  itself.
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
