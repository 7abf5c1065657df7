version: 1
name: one-secret-for-all
about: >
  All nodes read their certificate files from one shared secret, which is replaced with files from a
  new CA. The nodes pick up the change in random order within a minute, shortly before the old
  certificates expire. No running member may be suspected, and a node that restarts afterwards must
  be able to rejoin.
cost: quick
duration: 300s
nodes:
  count: 5
  contacts: n1..n2
  tls: true
  certificate: {valid: 180s}
timeline:
  - {at: 60s, certificate: {nodes: "random:2", certificate: {authority: new}, in_place: true, every: 7s}}
  - {at: 90s, certificate: {nodes: "random:2", certificate: {authority: new}, in_place: true, every: 3s}}
  - {at: 110s, certificate: {nodes: all, certificate: {authority: new}, in_place: true, every: 2s}}
  - {id: back, at: 240s, restart: {nodes: n4, down: 1s}}
expect:
  always:
    - {never: {who: all, as: suspect}, until: 239s}
    - {never: {who: all, as: dead}, until: 239s}
    - {never: {who: not:n4, as: suspect}}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: back.end, views: truth}
  finally:
    - {after: 30s, running: all}
    - {after: 30s, views: truth}
