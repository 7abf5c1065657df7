version: 1
name: mtu-hole
about: >
  The link between two zones silently drops large packets. Large datagrams are lost along with the
  updates they carry, but TCP gets through by using smaller segments. The cluster must form without
  any member being suspected.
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
