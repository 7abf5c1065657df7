version: 1
name: killed-rejected-and-unplugged
about: >
  One of ten processes is killed, a firewall rejects the connections between two healthy ones, and a host vanishes. The others
  know of the killed process within a second, because its host refuses connections. Nobody declares a healthy member dead.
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
    - {never: {who: n10, as: dead}, from: 14s}
  eventually:
    - {within: 1s, of: killed.start, seen: {who: n10, as: dead}}
    - {within: 9s, of: unplugged.start, seen: {who: n9, as: dead}}
  finally:
    - {after: 9s, views: truth}
