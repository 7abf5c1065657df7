version: 1
name: survivors-resume-by-dns
about: >
  Nine of twelve hosts are lost for good, and the fleet's DNS name drops them 30 s later. The
  survivors must stop, and resume by themselves once the name has listed only them for two minutes.
cost: quick
duration: 300s
nodes:
  count: 12
  dns: {add_after: 5s, remove_after: 30s}
  config: {zeebe.broker.cluster.contactPointsComplete: true}
timeline:
  - {id: loss, at: 60s, vanish: n1..n9}
expect:
  always:
    - {reachability: {who: n10..n12, as: cut_off}, from: loss.start + 15s, until: loss.start + 130s}
    - {reachability: {who: n10..n12, as: connected}, from: loss.start + 180s}
  finally:
    - {after: 30s, views: truth}
