version: 1
name: restart-after-long-uptime
about: >
  A node pauses three times, and refutes a suspicion each time. Then it crashes and starts again. Its new
  generation replaces the old one, although the old one has a higher incarnation.
cost: quick
duration: 150s
nodes:
  count: 6
timeline:
  - {at: 10s, every: 15s, times: 3, for: 4s, pause: n5}
  - {id: back, at: 70s, restart: {nodes: n5, down: 20s}}
expect:
  always:
    - {never: {who: n5, as: dead}, from: back.end + 5s}
  eventually:
    - {within: 5s, of: back.end, views: truth}
  finally:
    - {after: 10s, views: truth}
