version: 1
name: quorum-status
about: >
  One of three brokers is cut off and must realise within 5 s that it is in the minority, while the
  other two keep their majority. Later, a broker pauses and must report a majority again within 3 s
  of resuming.
cost: quick
duration: 38s
nodes:
  count: 3
  tls: true
  config:
    zeebe: {broker: {cluster: {clusterSize: 3}}}
timeline:
  - {id: split, at: 8s, partition: [n1..n2, n3], for: 8s}
  - {id: stopped, at: 26s, pause: n1, for: 6s}
expect:
  always:
    - {quorum: {who: n1..n2, as: majority}, from: 7s, until: stopped.start}
  eventually:
    - {within: 7s, quorum: {who: all, as: majority}}
    - {within: 5s, of: split.start, quorum: {who: n3, as: minority}}
    - {within: 1s, of: split.end, quorum: {who: n1..n2, as: majority}}
    - {within: 9s, of: split.end, quorum: {who: all, as: majority}}
    - {within: 3s, of: stopped.end, quorum: {who: n1, as: majority}}
  finally:
    - {after: 5s, quorum: {who: all, as: majority}}
