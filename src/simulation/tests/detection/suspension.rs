//! Tests a node that wakes from a possible suspension. It must only tell other nodes about members
//! that it has heard from since waking.

use super::assert_passes;

#[test]
fn probe_frames_refresh_stale_members() {
    assert_passes(
        "
version: 1
about: A firewall drops all datagrams. After all clocks have jumped, a joiner still gets the whole view.
cost: quick
duration: 50s
nodes:
  groups: [{name: early, count: 4}, {name: late, count: 1, start: {at: 45s}}]
  contacts: n1
timeline:
  - {at: 5s, cut: {a: all, b: all, protocol: udp}}
  - {at: 20s, clock: {nodes: n1..n4, ahead: 60s}}
expect:
  eventually:
    - {within: 1s, of: 45s, seen: {who: n1..n4, as: live, by: n5}}
",
        1,
    );
}

#[test]
fn former_members_stay_gone_without_udp() {
    assert_passes(
        "
version: 1
about: Five members leave and the others restart while one node is frozen.
cost: quick
duration: 175s
nodes:
  count: 10
  contacts: n1..n3
  config: {zeebe.broker.network.udpEnabled: false}
timeline:
  - {at: 20s, pause: n5, for: 120s}
  - {at: 21s, metadata: {nodes: n6..n10, key: state, value: draining}}
  - {at: 40s, leave: n6..n10}
  - {at: 60s, rolling_restart: {nodes: n1..n4, down: 2s, gap: 8s}}
expect:
  always:
    - {never: {who: n6..n10, as: live, by: n1..n4}, from: 55s}
",
        1,
    );
}
