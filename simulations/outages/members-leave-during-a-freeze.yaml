version: 1
name: members-leave-during-a-freeze
about: >
  While one machine is frozen for two minutes, five members leave and the rest restart, which wipes
  out every tombstone. The frozen node resumes with the departed members' records still in its
  gossip queue and socket buffer, but it must not bring them back.
cost: quick
duration: 200s
nodes:
  count: 10
  contacts: n1..n3
timeline:
  - {at: 19950ms, metadata: {nodes: n6..n7, key: state, value: draining}}
  - {at: 20s, pause: n5, for: 120s}
  - {at: 21s, metadata: {nodes: n8..n10, key: state, value: draining}}
  - {at: 40s, leave: n6..n10}
  - {at: 60s, rolling_restart: {nodes: n1..n4, down: 2s, gap: 8s}}
expect:
  always:
    - {never: {who: n6..n10, as: live, by: n1..n4}, from: 50s}
  eventually:
    - {within: 40s, of: 100s, seen: {who: n6..n10, as: unknown, by: n1..n4}}
  finally:
    - {after: 55s, views: truth}
