version: 1
name: trust-first-by-restarts
about: >
  The CA is replaced in the right order with two rolling restarts. The first makes every node trust
  the new CA, and the second switches them to certificates issued by it. Each node must be
  readmitted, and every view must be complete, before the next node goes down.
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
  always:
    - {no_false_positives: all}
  eventually:
    # After each restart, the views must be complete before the next node goes down.
    - {within: 9s, of: first.start + 20s, views: truth}
    - {within: 9s, of: first.start + 50s, views: truth}
    - {within: 9s, of: first.start + 80s, views: truth}
    - {within: 9s, of: first.start + 110s, views: truth}
    - {within: 9s, of: second.start + 20s, views: truth}
    - {within: 9s, of: second.start + 50s, views: truth}
    - {within: 9s, of: second.start + 80s, views: truth}
    - {within: 9s, of: second.start + 110s, views: truth}
  finally:
    - {after: 50s, running: all}
    - {after: 50s, views: truth}
