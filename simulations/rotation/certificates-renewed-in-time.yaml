version: 1
name: certificates-renewed-in-time
about: >
  Every certificate is due to expire a minute into the run, and the nodes load renewed ones in turn
  shortly beforehand, without restarting. No running member may be suspected, and a node that
  restarts after the original expiry time must be able to rejoin.
cost: quick
duration: 110s
nodes:
  count: 5
  contacts: n1..n2
  tls: true
  certificate: {valid: 60s}
timeline:
  - {at: 35s, certificate: {nodes: all, in_place: true, every: 3s}}
  - {id: back, at: 75s, restart: {nodes: n4, down: 1s}}
expect:
  always:
    - {never: {who: all, as: suspect}, until: 74s}
    - {never: {who: all, as: dead}, until: 74s}
    - {never: {who: not:n4, as: suspect}}
  eventually:
    - {within: 6s, views: truth}
    - {within: 5s, of: back.end, views: truth}
  finally:
    - {after: 15s, running: all}
    - {after: 15s, views: truth}
