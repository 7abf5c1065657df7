version: 1
name: contact-point-starts-last
about: >
  The only contact point starts 30 s after the other nodes, which keep redialing it with backoff.
  The cluster must form within 15 s of the contact point coming up.
cost: quick
duration: 80s
nodes:
  groups:
    - {name: contact, count: 1, start: {at: 30s}}
    - {name: others, count: 5}
expect:
  always:
    - {never: {who: all, as: dead}}
  eventually:
    - {within: 15s, of: 30s, views: truth}
  finally:
    - {after: 20s, views: truth}
