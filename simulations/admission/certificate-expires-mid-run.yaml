version: 1
name: certificate-expires-mid-run
about: >
  A member's certificate expires while it is running, which must not remove it from the cluster.
  When it later restarts with the expired certificate, it is refused and the other members declare
  it dead.
cost: quick
duration: 120s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 5}
    - {name: forgotten, count: 1, certificate: {valid: 20s}}
timeline:
  - {id: restart, at: 60s, restart: {nodes: n6}}
expect:
  always:
    - {never: {who: all, as: dead}, until: restart.start}
    - {never: {who: n6, as: alive}, from: restart.end + 10s}
    - {no_false_positives: all}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: restart.end, refused: {who: n6, code: CertificateExpired}}
    - {within: 5s, of: restart.end, stopped: n6}
    - {within: 25s, of: restart.end, seen: {who: n6, as: dead}}
  finally:
    - {after: 30s, views: truth}
