version: 1
name: contact-point-starts-last
about: >
  The only contact point starts half a minute after the other nodes. They keep redialing it with a backoff, and
  form one cluster within fifteen seconds of its start.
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
