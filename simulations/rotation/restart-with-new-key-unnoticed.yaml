version: 1
name: restart-with-new-key-unnoticed
about: >
  A member restarts with a new key while another member is cut off, so that member still binds the id to the old
  key. Its relays reach the new process, which must not keep the old one alive. Once it has declared the old
  process dead, it admits the new one.
cost: quick
duration: 40s
nodes: {count: 5, tls: true}
timeline:
  - {at: 5s, certificate: {nodes: n4, certificate: {valid: 9d}}}
  - {id: cut, at: 10s, isolate: n3, for: 2500ms}
  - {at: 10100ms, leave: n4, for: 1500ms}
expect:
  eventually:
    - {within: 20s, of: cut.end, views: truth}
    - {within: 20s, of: cut.end, seen: {who: n4, as: dead, by: n3}}
  finally:
    - {after: 20s, views: truth}
