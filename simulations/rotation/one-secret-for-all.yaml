version: 1
name: one-secret-for-all
about: >
  All nodes read their files from one place. These files are replaced by those of another CA. The nodes read
  them within a minute, in any order. The old certificates expire soon after that. No running member is
  suspected, and a node that restarts afterwards can join.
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
