version: 1
name: random-datagrams
about: >
  An attacker sends every node 200 datagrams of random bytes per second. The nodes must ignore them,
  leaving their views unchanged and staying within their normal traffic limit.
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
