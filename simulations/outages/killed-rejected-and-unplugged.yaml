version: 1
name: killed-rejected-and-unplugged
about: >
  In a cluster of ten, a process is killed, then a firewall rejects traffic between two healthy
  nodes, and finally a host is unplugged. The kill must be detected within a second, since the host
  refuses connections, and the unplugged host within 9 s. No healthy member may be declared dead.
cost: quick
duration: 58s
nodes:
  count: 10
timeline:
  - {id: killed, at: 12s, crash: n10}
  - {at: 14s, start: {nodes: n10}}
  - {id: rejects, at: 20s, reject: {a: n2, b: n3}, for: 20s}
  - {id: unplugged, at: 45s, vanish: n9}
expect:
  always:
    - {never: {who: n1..n8, as: dead}}
    - {never: {who: n9, as: dead}, until: unplugged.start}
    - {never: {who: n10, as: dead}, until: killed.start}
    - {never: {who: n10, as: dead}, from: 15s}
    - {no_false_positives: n10}
  eventually:
    - {within: 1s, of: killed.start, seen: {who: n10, as: dead}}
    - {within: 9s, of: unplugged.start, seen: {who: n9, as: dead}}
  finally:
    - {after: 9s, views: truth}
