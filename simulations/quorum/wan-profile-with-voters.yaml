version: 1
name: wan-profile-with-voters
about: >
  Three voters and two other nodes run with the WAN profile, whose probes are less frequent than
  quorum pings. Without any fault, no member may be suspected.
cost: quick
duration: 180s
nodes:
  count: 5
  config:
    zeebe.broker.cluster.clusterSize: 3
    zeebe.broker.cluster.membership:
      probeInterval: 3s
      probeTimeout: 1s
      gossipInterval: 500ms
      gossipFanout: 3
      failureTimeout: 30s
      syncInterval: 30s
expect:
  always:
    - {never: {who: all, as: suspect}}
  finally:
    - {views: truth}
