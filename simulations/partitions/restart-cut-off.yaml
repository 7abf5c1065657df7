version: 1
name: restart-cut-off
about: >
  A node in a plaintext cluster restarts while its only contact point is unreachable. Without TLS it
  can't prove that it is the missing member, so it must stay out of the cluster until it can reach
  the contact point again.
cost: quick
duration: 100s
nodes:
  count: 5
  contacts: n1
timeline:
  - {id: rejects, at: 15s, reject: {a: n1, b: n4}, for: 30s}
  - {id: back, at: 20s, restart: {nodes: n4, down: 2s}}
expect:
  always:
    - {never: {who: not:n4, as: alive, by: n4}, from: back.start + 1s, until: rejects.end}
    - {never: {who: n4, as: alive}, from: back.start + 1s, until: rejects.end}
  eventually:
    - {within: 20s, of: rejects.end, views: truth}
  finally:
    - {after: 20s, views: truth}
