version: 1
name: renewed-in-a-minority
about: >
  Two of five nodes receive certificate files from a new CA while they are cut off. They switch to
  the new certificates because every member they can reach trusts them. The other three must keep
  them out even after the partition heals, then readmit them on receiving the new files themselves.
cost: quick
duration: 260s
nodes:
  count: 5
  contacts: [n1, n4]
  tls: true
timeline:
  - {id: cut, at: 20s, partition: [n1..n3, n4..n5], for: 60s}
  - {at: 50s, certificate: {nodes: n4..n5, certificate: {authority: new}, in_place: true}}
  - {id: mend, at: 120s, certificate: {nodes: n1..n3, certificate: {authority: new}, in_place: true, every: 5s}}
expect:
  always:
    - {never: {who: n1..n3, as: dead, by: n1..n3}}
    - {never: {who: n4..n5, as: dead, by: n4..n5}}
    - {never: {who: n4..n5, as: alive, by: n1..n3}, from: 50s, until: mend.start}
  eventually:
    - {within: 6s, views: truth}
    - {within: 10s, of: mend.end, views: truth}
  finally:
    - {after: 60s, running: all}
    - {after: 60s, views: truth}
