version: 1
name: restart-after-long-uptime
about: >
  A node pauses three times, raising its incarnation to refute the resulting suspicions, and later
  crashes and restarts. The new generation must replace the old one even though its incarnation is
  lower.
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
    - {never: {who: all, as: dead}, until: back.start}
  eventually:
    - {within: 5s, of: back.end, views: truth}
    - {within: 34s, of: 10s, seen: {who: n5, as: suspect, by: n1}}
  finally:
    - {after: 10s, views: truth}
