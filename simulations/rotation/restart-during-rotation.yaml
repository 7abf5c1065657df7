version: 1
name: restart-during-rotation
about: >
  All but one node have loaded certificate files from a new CA, and they keep presenting their old
  certificates for the straggler's sake. One of them restarts and now trusts only the new CA. Its
  peers have announced their new certificates, so it must keep retrying and rejoin within 15 s of
  the last node being updated.
cost: quick
duration: 160s
nodes:
  count: 5
  contacts: n1..n2
  tls: true
timeline:
  - {at: 20s, certificate: {nodes: n1..n4, certificate: {authority: new}, in_place: true, every: 1s}}
  - {id: back, at: 50s, restart: {nodes: n2, down: 1s}}
  - {id: last, at: 90s, certificate: {nodes: n5, certificate: {authority: new}, in_place: true}}
expect:
  always:
    - {never: {who: [n1, n3..n5], as: dead, by: [n1, n3..n5]}}
    - {never: {who: n2, as: alive}, from: back.end, until: last.start}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: back.end, refused: {who: n2, code: CertificateOutdated}}
    - {within: 15s, of: last.end, views: truth}
  finally:
    - {after: 45s, running: all}
    - {after: 45s, views: truth}
