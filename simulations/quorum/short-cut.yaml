version: 1
name: short-cut
about: >
  A switch drops all traffic between three voters for 3.5 s. Every node must have a majority again
  within 1.5 s of the outage ending, even though TCP is still backing off.
cost: quick
duration: 40s
nodes:
  count: 3
  contacts: all
  config: {zeebe.broker.cluster.clusterSize: 3}
timeline:
  - {id: cut, at: 20s, isolate: all, for: 3500ms}
expect:
  always:
    - {quorum: {who: all, as: majority}, from: cut.end + 1500ms}
  finally:
    - {after: 10s, views: truth}
