version: 1
name: restart-with-new-key-unnoticed
about: >
  A member restarts with a new key while one of its peers is cut off, so that peer still associates
  the member id with the old key. Its relayed probes reach the new process, whose acks must not keep
  the old one alive. The peer must declare the old process dead and then admit the new one.
cost: quick
duration: 40s
nodes: {count: 5, tls: true}
timeline:
  - {at: 5s, certificate: {nodes: n4, certificate: {valid: 9d}}}
  - {id: cut, at: 10s, isolate: n3, for: 2500ms}
  - {at: 10100ms, crash: n4, for: 1500ms}
expect:
  eventually:
    - {within: 20s, of: cut.end, views: truth}
    # The death itself can be too brief to observe, since the new process rejoins immediately.
    - {within: 20s, of: cut.end, seen: {who: n4, as: suspect, by: n3}}
  finally:
    - {after: 20s, views: truth}
