version: 1
name: proxy-restarts
about: >
  A node's sidecar proxy restarts and refuses connections for 5 s. Datagrams still get through, so
  any suspicions must be refuted before a member is declared dead. When the process really is killed
  later on, every member must know within a second.
cost: quick
duration: 90s
nodes:
  count: 5
timeline:
  - {id: proxy, at: 10s, reject: {a: n5, b: not:n5, protocol: tcp}, for: 5s}
  - {at: 10s, restart_proxy: n5}
  - {id: killed, at: 60s, crash: n5}
expect:
  always:
    - {never: {who: all, as: dead}, until: 60s}
  eventually:
    - {within: 1s, of: killed.start, seen: {who: n5, as: dead, by: n1..n4}}
  finally:
    - {after: 5s, views: truth}
