version: 1
name: members-leave-during-a-freeze
about: >
  One machine is frozen for two minutes. Meanwhile, five members leave and the others restart, so that no
  tombstone is left. The frozen node does not bring the five back when it resumes, although it has
  their latest records in its gossip queue and in its socket.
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
