version: 1
name: distant-relay
about: >
  Three nodes are a 280 ms round trip apart when one link breaks. Late acks postpone the ping-reqs,
  but the relay must still get enough time to answer, so that nobody is suspected.
cost: quick
duration: 110s
nodes:
  count: 3
network:
  default: {latency: 140ms}
timeline:
  - {at: 20s, for: 90s, cut: {a: n1, b: n2}}
expect:
  always:
    - {never: {who: all, as: suspect}, from: 20s}
  finally:
    - {views: truth}
