version: 1
name: half-of-the-nodes-slow
about: >
  Half of a 200-node cluster runs out of CPU credits and takes 50 ms to handle each message for a
  minute. No healthy member may be declared dead.
cost: large
duration: 100s
nodes:
  count: 200
  service_time: 50us
timeline:
  - {id: slow, at: 20s, slow: {nodes: n101..n200, factor: 1000}, for: 60s}
expect:
  always:
    - {never: {who: n1..n100, as: dead}}
  eventually:
    - {within: 20s, of: slow.end, views: truth}
  finally:
    - {after: 20s, views: truth}
