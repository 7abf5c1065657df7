version: 1
name: contact-restarts-with-clock-behind
about: >
  A plaintext cluster's only contact point restarts with its wall clock an hour behind. The other
  members reach it first and show it the previous process's record, whose generation looks later.
  It must not take that for a replacement, and must be back in every view within 15 s.
cost: quick
duration: 90s
nodes:
  count: 4
  tls: false
  contacts: n1
timeline:
  - {at: 20s, clock: {nodes: n1, back: 1h}}
  - {id: back, at: 25s, restart: {nodes: n1, down: 3s}}
expect:
  eventually:
    - {within: 15s, of: back.end, views: truth}
  finally:
    - {after: 20s, running: all}
    - {after: 20s, views: truth}
