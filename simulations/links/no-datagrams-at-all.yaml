version: 1
name: no-datagrams-at-all
about: >
  Two of six nodes have UDP disabled and communicate over TCP alone. They must become full members,
  and when one of them crashes, the cluster must detect it within 20 s.
cost: quick
duration: 70s
nodes:
  groups:
    - {name: both, count: 4}
    - name: streams
      count: 2
      config:
        zeebe.broker.network.udpEnabled: false
timeline:
  - {id: crash, at: 20s, crash: n6}
expect:
  always:
    - {no_false_positives: all}
  eventually:
    - {within: 5s, views: truth}
    - {within: 20s, of: crash.start, views: truth}
  finally:
    - {after: 25s, views: truth}
