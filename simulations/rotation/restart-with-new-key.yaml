version: 1
name: restart-with-new-key
about: >
  Like pods that get a fresh certificate at every start, one member leaves and another crashes, and each returns
  with a new key. No identity rule ties the keys to the member ids, yet both are readmitted immediately.
cost: quick
duration: 40s
nodes: {count: 5, tls: true}
timeline:
  - {at: 10s, certificate: {nodes: [n2, n3], certificate: {valid: 9d}}}
  - {id: leave, at: 15s, leave: n2, for: 2s}
  - {id: crash, at: 25s, crash: n3, for: 2s}
expect:
  eventually:
    - {within: 1s, of: leave.end, views: truth}
    - {within: 1s, of: crash.end, views: truth}
  finally:
    - {after: 3s, views: truth}
