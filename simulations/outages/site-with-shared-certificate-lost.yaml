version: 1
name: site-with-shared-certificate-lost
about: >
  Each of two sites shares one certificate among its members, and the smaller site loses power. The other site
  detects the loss as quickly as it would with any other certificates.
cost: quick
duration: 40s
nodes:
  tls: true
  groups:
    # Different lifetimes give the two sites different certificates.
    - {name: east, count: 12, certificate: {shared: true, valid: 300d}}
    - {name: west, count: 10, certificate: {shared: true}}
timeline:
  - {id: loss, at: 20s, vanish: "group:west"}
expect:
  always:
    - {never: {who: "group:east", as: dead}}
  eventually:
    - {within: 11s, of: loss.start, views: truth}
  finally:
    - {after: 15s, views: truth}
