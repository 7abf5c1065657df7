duration: PT1M
nodes: {count: 5}
timeline:
  - {at: 10s, partition: [n1..n4, n5], for: PT30S}
expect:
  always:
    - {reachability: {who: n1..n4, as: connected}, from: 5s}
  eventually:
    - {within: 25s, reachability: {who: n5, as: cut_off}}
