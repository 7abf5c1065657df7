version: 1
name: authority-in-place
about: >
  The CA is replaced in the right order, without restarts: the nodes first trust the new CA, then
  switch to certificates issued by it, and finally drop the old CA. No member may be suspected along
  the way. Afterwards, a node with a certificate from the new CA must be admitted, and one with a
  certificate from the old CA refused.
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
