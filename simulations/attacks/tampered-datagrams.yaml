version: 1
name: tampered-datagrams
about: >
  An attacker reads every datagram of a cluster with TLS. It changes one byte or cuts the datagram short, and
  sends it again in the name of its sender. Meanwhile, a slow member is suspected again and again. The nodes
  drop all these datagrams, because their tags are wrong.
cost: quick
duration: 60s
nodes:
  count: 5
  tls: true
timeline:
  - {at: 15s, every: 4s, until: 43s, for: 3s, pause: n5}
  - {at: 15s, every: 100ms, until: 45s, inject: {to: all, kind: corrupted, count: 10}}
  - {at: 15s, every: 100ms, until: 45s, inject: {to: all, kind: truncated, count: 10}}
expect:
  always:
    - {unchanged: n1..n4, from: 10s}
    - {never: {who: n5, as: gone}, from: 10s}
    - {traffic: {messages: 25}, from: 15s, until: 45s}
  eventually:
    - {within: 5s, views: truth}
    - {within: 31s, of: 15s, seen: {who: n5, as: suspect, by: n1}}
  finally:
    - {after: 5s, views: truth}
