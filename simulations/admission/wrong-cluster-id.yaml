version: 1
name: wrong-cluster-id
about: >
  A node configured with the wrong cluster id keeps trying to join and must be refused every time. A
  node with no cluster id at all is admitted.
cost: quick
duration: 40s
nodes:
  groups:
    - name: cluster
      count: 3
      config:
        zeebe.broker.cluster.clusterId: blue
    - {name: any, count: 1}
    - name: outsider
      count: 1
      start: {at: 5s}
      config:
        zeebe.broker.cluster.clusterId: green
        zeebe.broker.cluster.joinRetryRefused: true
expect:
  always:
    - {never: {who: n5, as: alive}}
  eventually:
    - {within: 5s, seen: {who: n1..n4, as: alive, by: n1..n4}}
    - {within: 5s, of: 5s, refused: {who: n5, code: ClusterIdMismatch}}
    - {within: 20s, of: 20s, refused: {who: n5, code: ClusterIdMismatch}}
  finally:
    - {after: 10s, running: n5}
    - {after: 10s, seen: {who: n5, as: unknown}}
    - {after: 10s, seen: {who: n1..n4, as: alive, by: n1..n4}}
