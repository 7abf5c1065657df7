version: 1
name: one-by-one-in-any-order
about: >
  The nodes receive certificate files from a new CA in random order over several minutes. They keep
  presenting their old certificates until the last node has been updated, and no running member may
  be declared dead. One node restarts partway through. If it already has the new files, its peers
  can't trust it until they have theirs, so it keeps retrying as it would under a supervisor.
cost: quick
duration: 800s
nodes:
  count: 5
  contacts: n1..n2
  tls: true
  config:
    zeebe.broker.cluster.joinRetryRefused: true
timeline:
  - {at: 60s, certificate: {nodes: n5, certificate: {authority: new}, in_place: true}}
  - {at: 120s, certificate: {nodes: "random:1", certificate: {authority: new}, in_place: true}}
  - {id: back, at: 200s, restart: {nodes: n3, down: 1s}}
  - {at: 300s, certificate: {nodes: "random:2", certificate: {authority: new}, in_place: true, every: 60s}}
  - {at: 450s, certificate: {nodes: all, certificate: {authority: new}, in_place: true, every: 50s}}
expect:
  always:
    - {never: {who: all, as: suspect}, until: 199s}
    - {never: {who: [n1..n2, n4..n5], as: dead}}
    - {never: {who: n3, as: dead}, until: back.start}
  eventually:
    - {within: 6s, views: truth}
  finally:
    - {after: 60s, running: all}
    - {after: 60s, views: truth}
