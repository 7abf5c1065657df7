version: 1
name: mtu-hole
about: >
  A link between two zones drops long packets and reports no error. Long datagrams are lost with all their
  updates, but connections use shorter segments. No member is suspected.
cost: quick
duration: 100s
nodes:
  groups:
    - {name: a, count: 10, zone: east}
    - {name: b, count: 10, zone: west}
network:
  links:
    - {from: zone:east, to: zone:west, both_ways: true, mtu: 200}
expect:
  always:
    - {never: {who: all, as: suspect}}
  eventually:
    - {within: 20s, views: truth}
  finally:
    - {after: 30s, views: truth}
