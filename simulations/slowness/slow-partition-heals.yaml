version: 1
name: slow-partition-heals
about: >
  Sixteen TLS nodes slow down to 40 ms per message, and are then split in half until their
  connections have timed out. Although they stay slow, they must merge and be back at their idle
  traffic within 45 s of the partition healing.
cost: quick
duration: 110s
nodes:
  count: 16
  tls: true
  contacts: all
  service_time: 50us
timeline:
  - {at: 10s, slow: {nodes: all, factor: 800}}
  - {id: split, at: 15s, partition: [n1..n8, n9..n16], for: 30s}
expect:
  always:
    - {traffic: {messages: 5}, from: split.end + 45s}
  eventually:
    - {within: 45s, of: split.end, views: truth}
  finally:
    - {after: 45s, views: truth}
