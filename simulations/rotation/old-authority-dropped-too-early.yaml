version: 1
name: old-authority-dropped-too-early
about: >
  The old CA is removed from the certificate files while one member is still using a certificate
  issued by it. The cluster must keep that member until it gets a new certificate too. Any other
  certificate from the old CA must be refused, both before and after that.
cost: quick
duration: 140s
nodes:
  groups:
    - {name: cluster, count: 4, certificate: {authority: new, trusts: [ca]}}
    - {name: forgotten, count: 1, certificate: {trusts: [new]}}
    - {name: early, count: 1, contacts: n1, start: {at: 40s}, certificate: {trusts: [new]}}
    - {name: late, count: 1, start: {at: 120s}, certificate: {trusts: [new]}}
  tls: true
timeline:
  - {id: drop, at: 20s, certificate: {nodes: group:cluster, certificate: {authority: new}, in_place: true}}
  - {id: mend, at: 60s, certificate: {nodes: group:forgotten, certificate: {authority: new}, in_place: true}}
expect:
  always:
    - {never: {who: all, as: suspect}}
    - {never: {who: all, as: dead}}
    - {never: {who: [group:early, group:late], as: alive}}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: 40s, refused: {who: group:early, code: UnknownIssuer}}
    - {within: 5s, of: 120s, refused: {who: group:late, code: UnknownIssuer}}
  finally:
    - {after: 15s, running: [group:cluster, group:forgotten]}
    - {after: 15s, views: truth}
