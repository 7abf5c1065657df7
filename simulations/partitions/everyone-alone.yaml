version: 1
name: everyone-alone
about: >
  A switch fails, leaving each of six nodes completely isolated for 80 s. They must find each other
  again within 20 s of the network coming back.
cost: quick
duration: 150s
nodes:
  count: 6
  contacts: n1..n2
  tls: true
timeline:
  - {id: outage, at: 10s, isolate: all, for: 80s}
expect:
  eventually:
    - {within: 75s, of: outage.start, views: components}
    - {within: 20s, of: outage.end, views: truth}
  finally:
    - {after: 25s, views: truth}
