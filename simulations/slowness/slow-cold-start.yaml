version: 1
name: slow-cold-start
about: >
  Sixteen TLS nodes start together, all of them contact points, and take 30 ms to handle each
  message. They mustn't keep each other busy with retries, so the cluster must form and be back at
  its idle traffic within a minute.
cost: quick
duration: 80s
nodes:
  count: 16
  tls: true
  contacts: all
  service_time: 30ms
  start: {jitter: 200ms}
expect:
  always:
    - {traffic: {messages: 5}, from: 60s}
  eventually:
    - {within: 60s, views: truth}
  finally:
    - {after: 60s, views: truth}
