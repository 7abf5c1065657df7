version: 1
name: restart-cut-off
about: >
  A node restarts while its only contact point does not answer it. Without TLS, it cannot prove that it is the
  missing member. So it stays alone until its contact point responds again.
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
