version: 1
name: two-clusters-side-by-side
about: >
  Two clusters with different names list each other's nodes as contact points. However often they
  dial each other, they must be refused and never merge.
cost: quick
duration: 60s
nodes:
  groups:
    - name: blue
      count: 3
      contacts: [n1, n4]
      config:
        zeebe.broker.cluster.clusterName: blue
        zeebe.broker.cluster.joinRetryRefused: true
    - name: green
      count: 3
      contacts: [n1, n4]
      config:
        zeebe.broker.cluster.clusterName: green
        zeebe.broker.cluster.joinRetryRefused: true
expect:
  always:
    - {never: {who: n1..n3, as: alive, by: n4..n6}}
    - {never: {who: n4..n6, as: alive, by: n1..n3}}
  eventually:
    - {within: 5s, seen: {who: n1..n3, as: alive, by: n1..n3}}
    - {within: 5s, seen: {who: n4..n6, as: alive, by: n4..n6}}
    - {within: 5s, refused: {who: [n1, n4], code: ClusterNameMismatch}}
    - {within: 40s, of: 20s, refused: {who: [n1, n4], code: ClusterNameMismatch}}
  finally:
    - {after: 30s, seen: {who: n1..n3, as: unknown, by: n4..n6}}
    - {after: 30s, seen: {who: n4..n6, as: unknown, by: n1..n3}}
