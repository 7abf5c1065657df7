version: 1
name: authority-in-place
about: >
  The CA is replaced in the right order, without a restart. First all nodes trust the new CA, then they get
  its certificates, and then they stop trusting the old CA. No member is suspected. In the end, a node with a
  certificate of the new CA can join, and one of the old CA cannot.
cost: quick
duration: 140s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 5}
    - {name: new, count: 1, start: {at: 100s}, certificate: {authority: new}}
    - {name: old, count: 1, start: {at: 110s}, certificate: {trusts: [new]}}
timeline:
  - {at: 20s, certificate: {nodes: group:cluster, certificate: {trusts: [new]}, in_place: true, every: 2s}}
  - {at: 40s, certificate: {nodes: group:cluster, certificate: {authority: new, trusts: [ca]}, in_place: true, every: 2s}}
  - {at: 70s, certificate: {nodes: group:cluster, certificate: {authority: new}, in_place: true, every: 2s}}
expect:
  always:
    - {never: {who: all, as: suspect}}
    - {never: {who: all, as: dead}}
    - {never: {who: group:old, as: alive}}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: 100s, seen: {who: group:new, as: alive, by: group:cluster}}
    - {within: 5s, of: 110s, refused: {who: group:old, code: UnknownIssuer}}
  finally:
    - {after: 20s, views: truth}
