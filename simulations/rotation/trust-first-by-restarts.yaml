version: 1
name: trust-first-by-restarts
about: >
  The CA is replaced in the right order. In a first rolling restart, all nodes begin to trust the new CA. In a
  second one, they get its certificates. No node is refused, and only the node that is down is missing from
  the views.
cost: quick
duration: 380s
nodes:
  count: 4
  contacts: n1..n2
  tls: true
timeline:
  - {at: 15s, certificate: {nodes: all, certificate: {trusts: [new]}}}
  - {id: first, at: 20s, rolling_restart: {nodes: all, down: 20s, gap: 10s}}
  - {after: first.end + 50s, certificate: {nodes: all, certificate: {authority: new, trusts: [ca]}}}
  - {id: second, after: first.end + 60s, rolling_restart: {nodes: all, down: 20s, gap: 10s}}
expect:
  eventually:
    - {within: 45s, of: first.end, views: truth}
    - {within: 45s, of: second.end, views: truth}
  finally:
    - {after: 50s, running: all}
    - {after: 50s, views: truth}
