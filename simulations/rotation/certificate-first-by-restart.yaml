version: 1
name: certificate-first-by-restart
about: >
  The CA is replaced in the wrong order: one node restarts with a certificate from the new CA before
  its peers trust that CA. It must be refused and stop, while the rest of the cluster carries on
  without it.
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
