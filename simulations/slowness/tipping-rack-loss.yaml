version: 1
name: tipping-rack-loss
about: >
  Thirty TLS nodes slow down to 36 ms per message, and a third of their hosts is then lost. The
  survivors must agree on the loss and be back at their idle traffic within 130 s.
  This is just below the tipping point.
cost: large
duration: 180s
nodes: {count: 30, tls: true, contacts: n1..n3, service_time: 50us}
timeline:
  - {at: 10s, slow: {nodes: all, factor: 720}}
  - {id: rack, at: 30s, vanish: n21..n30}
expect:
  always:
    - {traffic: {messages: 5}, from: rack.start + 130s}
  eventually:
    - {within: 130s, of: rack.start, views: truth}
  finally:
    - {views: truth}
