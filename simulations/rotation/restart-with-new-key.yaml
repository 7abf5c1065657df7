version: 1
name: restart-with-new-key
about: >
  One member leaves and another crashes, and both come back with new keys, like pods that get a
  fresh certificate on every start. No identity rule ties the keys to the member ids, yet both must
  be readmitted within a second.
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
