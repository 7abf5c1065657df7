version: 1
name: certificate-first-by-restart
about: >
  The CA is replaced in the wrong order. One node gets a certificate of the new CA before the others trust
  that CA. The node is refused after its restart, and the others continue without it.
cost: quick
duration: 90s
nodes:
  count: 4
  contacts: n1..n2
  tls: true
timeline:
  - {at: 15s, certificate: {nodes: n3, certificate: {authority: new, trusts: [ca]}}}
  - {id: restart, at: 20s, restart: {nodes: n3, down: 1s}}
expect:
  always:
    - {never: {who: n3, as: alive}, from: restart.end + 10s}
    - {no_false_positives: all}
  eventually:
    - {within: 5s, of: restart.end, refused: {who: n3, code: UnknownIssuer}}
    - {within: 5s, of: restart.end, stopped: n3}
  finally:
    - {after: 30s, views: truth}
