version: 1
name: certificate-before-trust
about: >
  The CA is replaced in the wrong order, without restarts: one node loads a certificate from the new
  CA before its peers trust that CA. It must keep presenting its old certificate until they all do,
  so that new nodes can join through it at any point.
cost: quick
duration: 120s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 5}
    - {name: before, count: 1, contacts: n3, start: {at: 35s}}
    - {name: after, count: 1, contacts: n3, start: {at: 80s}, certificate: {trusts: [new]}}
timeline:
  - {id: early, at: 20s, certificate: {nodes: n3, certificate: {authority: new, trusts: [ca]}, in_place: true}}
  - {id: trust, at: 60s, certificate: {nodes: [n1..n2, n4..n6], certificate: {trusts: [new]}, in_place: true, every: 1s}}
expect:
  always:
    - {never: {who: all, as: suspect}}
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: 35s, seen: {who: group:before, as: alive, by: group:cluster}}
    - {within: 5s, of: 80s, seen: {who: group:after, as: alive, by: group:cluster}}
  finally:
    - {after: 25s, running: all}
    - {after: 25s, views: truth}
