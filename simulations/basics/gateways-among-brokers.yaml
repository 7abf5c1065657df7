version: 1
name: gateways-among-brokers
about: >
  Three gateways join a cluster of brokers as ordinary members. One gateway then leaves just as
  another crashes, and every member must see the first as having left and the second as dead.
cost: quick
duration: 60s
nodes:
  groups:
    - {name: brokers, count: 4}
    - {name: gateways, count: 3, role: gateway, contacts: n1..n2, start: {at: 2s}}
timeline:
  - {at: 12s, leave: n5}
  - {id: crash, at: 12s, crash: n6}
expect:
  always:
    - {never: {who: n5, as: dead}}
    - {no_false_positives: all}
  eventually:
    - {within: 5s, views: truth}
    - {within: 16s, of: crash.start, views: truth}
    - {within: 1s, of: crash.start, seen: {who: n5, as: left}}
    - {within: 16s, of: crash.start, seen: {who: n6, as: dead}}
  finally:
    - {after: 20s, views: truth}
