version: 1
name: restart-with-other-settings
about: >
  A node restarts with the wrong cluster name, so it is refused, stops and is declared dead. It must
  be able to rejoin once the name has been corrected.
cost: quick
duration: 90s
nodes:
  count: 4
timeline:
  - id: wrong
    at: 10s
    restart: {nodes: n3, down: 1s, config: {zeebe.broker.cluster.clusterName: another}}
  - id: right
    at: 45s
    restart: {nodes: n3, config: {zeebe.broker.cluster.clusterName: zeebe-cluster}}
expect:
  eventually:
    - {within: 5s, of: wrong.end, refused: {who: n3, code: ClusterNameMismatch}}
    - {within: 5s, of: wrong.end, stopped: n3}
    - {within: 25s, of: wrong.end, seen: {who: n3, as: dead, by: [n1, n2, n4]}}
    - {within: 10s, of: right.end, views: truth}
  finally:
    - {after: 20s, views: truth}
