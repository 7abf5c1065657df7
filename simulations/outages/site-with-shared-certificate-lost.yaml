version: 1
name: site-with-shared-certificate-lost
about: >
  A cluster spans two sites, each of which shares one certificate among its nodes, and the smaller
  site loses power. Sharing certificates must not slow down failure detection, so the surviving site
  has 11 s to notice.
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
