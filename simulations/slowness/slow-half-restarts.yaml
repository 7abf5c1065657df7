version: 1
name: slow-half-restarts
about: >
  Sixteen TLS nodes slow down to 30 ms per message, and half of them then restart simultaneously.
  Although they all stay slow, the cluster must be complete and back at its idle traffic within a
  minute.
cost: quick
duration: 97s
nodes:
  count: 16
  tls: true
  contacts: all
  service_time: 50us
timeline:
  - {at: 10s, slow: {nodes: all, factor: 600}}
  - {id: outage, at: 15s, crash: n9..n16, for: 2s}
expect:
  always:
    - {traffic: {messages: 5}, from: outage.end + 60s}
  eventually:
    - {within: 60s, of: outage.end, views: truth}
  finally:
    - {after: 60s, views: truth}
