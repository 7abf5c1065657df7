version: 1
name: long-partition
about: >
  Two of five voters are cut off for long enough that each side declares the other dead. The two
  must report being in the minority within 4.5 s, and regain the majority within 3 s of the
  partition healing.
cost: quick
duration: 80s
nodes:
  count: 5
  config: {zeebe.broker.cluster.clusterSize: 5}
timeline:
  - {id: split, at: 15s, partition: [n1..n3, n4..n5], for: 50s}
expect:
  always:
    - {quorum: {who: n1..n3, as: majority}, from: 10s}
    - {quorum: {who: n4..n5, as: minority}, from: split.start + 4500ms, until: split.end}
    - {quorum: {who: all, as: majority}, from: split.end + 3s}
  eventually:
    - {within: 50s, of: split.start, views: components}
  finally:
    - {after: 5s, views: truth}
