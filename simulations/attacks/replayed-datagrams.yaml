version: 1
name: replayed-datagrams
about: >
  An attacker captures the datagrams of a TLS cluster and replays them to every node, and a member
  leaves during the attack. The replays must not change any view or bring the departed member back.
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
    - {never: {who: n6, as: live}, from: leave.start + 1s}
    - {traffic: {messages: 8}, from: 15s, until: 45s}
    - {unchanged: n6, from: 10s, until: 24s}
  eventually:
    - {within: 5s, views: truth}
    - {within: 3s, of: leave.start, seen: {who: n6, as: left}}
  finally:
    - {after: 5s, views: truth}
