version: 1
name: cold-boot-without-battery
about: >
  Three machines without clock batteries boot after a power cut, and the contact point's clock is
  three days behind until a time server corrects it a minute later. Joining doesn't depend on the
  clocks agreeing, so the cluster must form within 2 s and be unaffected by the correction.
cost: quick
duration: 120s
nodes:
  count: 3
  tls: true
  contacts: n1
  start: {later: true}
timeline:
  - {at: 1s, clock: {nodes: n1, back: 3d}}
  - {id: boot, at: 5s, start: {nodes: all}}
  - {id: right, at: 65s, clock: {nodes: n1, ahead: 3d}}
expect:
  always:
    - {never: {who: all, as: dead}}
    - {unchanged: all, from: right.start}
  eventually:
    - {within: 2s, of: boot.start, views: truth}
  finally:
    - {after: 20s, views: truth}
