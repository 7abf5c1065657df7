version: 1
name: contact-two-minutes-behind
about: >
  The contact point's clock is two minutes behind, so it refuses a freshly issued certificate as not
  yet valid. The joining node must keep retrying and get in within 15 s of the clock being
  corrected.
cost: quick
duration: 120s
nodes:
  tls: true
  contacts: n1
  groups:
    - {name: cluster, count: 3}
    - {name: fresh, count: 1, start: {at: 20s}, certificate: {from: 15s}}
timeline:
  - {at: 5s, clock: {nodes: n1, back: 2m}}
  - {id: right, at: 60s, clock: {nodes: n1, ahead: 2m}}
expect:
  always:
    - {never: {who: n4, as: alive}, until: right.start}
  eventually:
    - {within: 5s, of: 20s, refused: {who: n4, code: CertificateNotYetValid}}
    - {within: 15s, of: right.start, views: truth}
  finally:
    - {after: 20s, running: all}
    - {after: 20s, views: truth}
