version: 1
name: tampered-datagrams
about: >
  An attacker captures the datagrams of a TLS cluster, corrupts one byte or truncates them, and
  resends them with the original sender's address. Meanwhile, one member keeps stalling and being
  suspected. The forgeries fail authentication, so the stalling member must stay in the cluster and
  no other member's state may change.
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
