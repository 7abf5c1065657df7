version: 1
name: replayed-datagrams
about: >
  An attacker reads every datagram of a cluster with TLS, and sends it to all nodes again. Meanwhile, a member
  leaves. The replayed datagrams have no effect, so the member does not come back.
cost: quick
duration: 60s
nodes:
  count: 6
  tls: true
timeline:
  - {at: 15s, every: 100ms, until: 45s, inject: {to: all, kind: replayed, count: 30}}
  - {id: leave, at: 25s, leave: n6}
expect:
  always:
    - {unchanged: n1..n5, from: 10s}
    - {never: {who: n6, as: live}, from: leave.start}
    - {traffic: {messages: 8}, from: 15s, until: 45s}
    - {unchanged: n6, from: 10s, until: 24s}
  eventually:
    - {within: 5s, views: truth}
    - {within: 3s, of: leave.start, seen: {who: n6, as: left}}
  finally:
    - {after: 5s, views: truth}
