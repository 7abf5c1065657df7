version: 1
name: wrong-cluster-id
about: >
  One node has the wrong cluster id and another has none. Both keep trying to join and must be
  refused every time.
cost: quick
duration: 40s
nodes:
  groups:
    - name: cluster
      count: 3
      config:
        zeebe.broker.cluster.clusterId: blue
    - name: unset
      count: 1
      start: {at: 5s}
      config:
        zeebe.broker.cluster.joinRetryRefused: true
    - name: outsider
      count: 1
      start: {at: 5s}
      config:
        zeebe.broker.cluster.clusterId: green
        zeebe.broker.cluster.joinRetryRefused: true
expect:
  always:
    - {never: {who: n4..n5, as: alive}}
  eventually:
    - {within: 5s, seen: {who: n1..n3, as: alive, by: n1..n3}}
    - {within: 5s, of: 5s, refused: {who: n4..n5, code: ClusterNameMismatch}}
    - {within: 20s, of: 20s, refused: {who: n4..n5, code: ClusterNameMismatch}}
  finally:
    - {after: 10s, running: n4..n5}
    - {after: 10s, seen: {who: n4..n5, as: unknown}}
    - {after: 10s, seen: {who: n1..n3, as: alive, by: n1..n3}}
