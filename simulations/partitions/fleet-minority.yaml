version: 1
name: fleet-minority
about: >
  Five of twelve workers without voters are cut off for a minute. The five must know within 10 s
  and keep the status until the partition heals, while the other seven stay connected throughout.
cost: quick
duration: 100s
nodes:
  count: 12
timeline:
  - {id: split, at: 20s, partition: [n1..n7, n8..n12], for: 60s}
expect:
  always:
    - {reachability: {who: n1..n7, as: connected}, from: 10s}
    - {reachability: {who: n8..n12, as: cut_off}, from: split.start + 10s, until: split.end}
    - {reachability: {who: all, as: connected}, from: split.end + 5s}
  finally:
    - {after: 15s, views: truth}
