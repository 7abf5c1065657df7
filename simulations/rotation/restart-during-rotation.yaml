version: 1
name: restart-during-rotation
about: >
  All nodes but one have the files of another CA. They still use their old certificates because of that one. A
  node that restarts trusts only the new CA. It waits, because the others announce their new certificates. It
  joins soon after the last node has the new files.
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
