version: 1
name: random-datagrams
about: >
  An attacker sends each node two hundred datagrams of random bytes a second. No node answers, no view
  changes, and no node sends more than before.
cost: quick
duration: 60s
nodes:
  count: 5
timeline:
  - {at: 15s, every: 100ms, until: 45s, inject: {to: all, kind: random, count: 20}}
expect:
  always:
    - {unchanged: all, from: 10s}
    - {traffic: {messages: 4}, from: 8s, until: 15s}
    - {traffic: {messages: 4}, from: 15s, until: 45s}
  eventually:
    - {within: 5s, views: truth}
  finally:
    - {after: 5s, views: truth}
