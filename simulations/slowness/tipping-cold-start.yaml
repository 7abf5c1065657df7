version: 1
name: tipping-cold-start
about: >
  Sixteen TLS nodes start together, all of them contact points, and take 51 ms per message. The
  cluster must form and be at its idle traffic within 160 s.
  This is just below the tipping point.
cost: large
duration: 180s
nodes: {count: 16, tls: true, contacts: all, service_time: 51ms, start: {jitter: 200ms}}
expect:
  always:
    - {traffic: {messages: 5}, from: 160s}
  eventually:
    - {within: 160s, views: truth}
  finally:
    - {views: truth}
