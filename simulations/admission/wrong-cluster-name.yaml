version: 1
name: wrong-cluster-name
about: >
  A node configured with a different cluster name dials this cluster by mistake. It must be refused
  with ClusterNameMismatch and stop without ever becoming a member.
cost: quick
duration: 30s
nodes:
  groups:
    - {name: cluster, count: 4}
    - name: outsider
      count: 1
      start: {at: 5s}
      config:
        zeebe.broker.cluster.clusterName: another
expect:
  always:
    - {never: {who: n5, as: alive}}
    - {no_false_positives: all}
  eventually:
    - {within: 5s, of: 5s, refused: {who: n5, code: ClusterNameMismatch}}
    - {within: 5s, of: 5s, stopped: n5}
  finally:
    - {after: 5s, views: truth}
    - {after: 5s, seen: {who: n5, as: unknown}}
