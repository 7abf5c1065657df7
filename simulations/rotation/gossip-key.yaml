version: 1
name: gossip-key
about: >
  A node makes a new gossip key. The nodes use it when all of them have it, and later drop the old key. No
  member is suspected because of a tag with an unknown key. A node that joins afterwards gets the new key.
cost: quick
duration: 120s
nodes:
  tls: true
  groups:
    - {name: cluster, count: 6}
    - {name: joiner, count: 1, start: {at: 80s}}
timeline:
  - {id: rotation, at: 20s, rotate_keys: n2}
expect:
  always:
    - {never: {who: all, as: suspect}}
  eventually:
    - {within: 6s, views: truth}
    - {within: 30s, of: rotation.start, gossip_keys: 2}
    - {within: 5s, of: 80s, views: truth}
  finally:
    - {after: 35s, gossip_keys: 2}
    - {after: 35s, views: truth}
