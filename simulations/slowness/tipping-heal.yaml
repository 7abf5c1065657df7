version: 1
name: tipping-heal
about: >
  Sixteen TLS nodes slow down to 55 ms per message, and are then split in half for 30 s. They must
  merge and be back at their idle traffic within 115 s of the partition healing.
  This is just below the tipping point.
cost: large
duration: 180s
nodes: {count: 16, tls: true, contacts: all, service_time: 50us}
timeline:
  - {at: 10s, slow: {nodes: all, factor: 1100}}
  - {id: split, at: 15s, partition: [n1..n8, n9..n16], for: 30s}
expect:
  always:
    - {traffic: {messages: 5}, from: split.end + 115s}
  eventually:
    - {within: 115s, of: split.end, views: truth}
  finally:
    - {views: truth}
