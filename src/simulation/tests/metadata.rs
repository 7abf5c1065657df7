//! The metadata that applications set reach all members over connections, from any member that has
//! them.

use super::*;
use crate::{FaultRule, PacketKind};
use phalanx_gossip::member::{METADATA_LEN_MAX, MemberId, Metadata, MetadataError};
use phalanx_protocol::membership::{Event, LiveView, MemberMetadata, MembershipOptions};

fn cluster(count: u32, udp: bool) -> (Network, Vec<NodeId>) {
    cluster_with(count, |options| options.local.udp = udp)
}

fn cluster_with(count: u32, change: impl Fn(&mut MembershipOptions)) -> (Network, Vec<NodeId>) {
    let mut network = Network::new(NetworkOptions::default(), 3);
    let contact = plain_options(0).local.advertised;
    let nodes: Vec<_> = (0..count)
        .map(|number| {
            let mut options = plain_options(number);
            change(&mut options);
            let number = number.to_string();
            options.local.metadata.insert("number", number).unwrap();
            network.add_node(options, None, vec![contact.into()])
        })
        .collect();
    for node in &nodes {
        network.take_events(*node);
    }
    network.start_all();
    network.run_for(secs(30)).unwrap();
    (network, nodes)
}

fn set_metadata(network: &mut Network, node: NodeId, key: &str, value: Option<&str>) -> u64 {
    let value = value.map(|value| value.as_bytes().to_vec());
    let result = network.command(node, |core, now| core.set_metadata(now, key, value));
    result.unwrap().unwrap()
}

fn known(network: &Network, observer: NodeId, subject: NodeId) -> Option<MemberMetadata> {
    let id = network.membership(subject)?.local().id();
    network.membership(observer)?.metadata(id).cloned()
}

fn value(network: &Network, observer: NodeId, subject: NodeId, key: &str) -> Option<String> {
    let known = known(network, observer, subject)?;
    let value = known.entries.get(key)?;
    Some(String::from_utf8(value.to_vec()).unwrap())
}

#[test]
fn metadata_propagates_with_and_without_udp() {
    for udp in [true, false] {
        let (network, nodes) = cluster(20, udp);
        for observer in &nodes {
            for subject in &nodes {
                let number = Some(subject.index().to_string());
                assert_eq!(value(&network, *observer, *subject, "number"), number);
            }
        }
    }
}

#[test]
fn metadata_changes_are_reported_with_versions() {
    let (mut network, nodes) = cluster(5, true);
    let subject = nodes[2];
    for (value_now, version) in [(Some("a"), 2), (Some("b"), 3), (Some("a"), 4), (None, 5)] {
        assert_eq!(
            set_metadata(&mut network, subject, "state", value_now),
            version
        );
        // To set the same value again is not a change.
        assert_eq!(
            set_metadata(&mut network, subject, "state", value_now),
            version
        );
        network.run_for(secs(2)).unwrap();
        for observer in &nodes {
            let known = known(&network, *observer, subject).unwrap();
            let value = known.entries.get("state");
            assert_eq!(
                (known.version, value),
                (version, value_now.map(str::as_bytes))
            );
        }
    }
    let id = MemberId::new("2").unwrap();
    for observer in nodes.iter().filter(|node| **node != subject) {
        let versions: Vec<_> = network
            .take_events(*observer)
            .into_iter()
            .filter_map(|(_, event)| match event {
                Event::MetadataChanged { id: of, version } if of == id => Some(version),
                _ => None,
            })
            .collect();
        assert_eq!(versions, [1, 2, 3, 4, 5]);
    }
}

/// If the owner broadcasts the change, all members learn of it at the same time from the owner
/// itself.
#[test]
fn metadata_is_mostly_fetched_from_non_owners() {
    for (count, is_broadcast, responses_max) in [(100, false, 25), (60, true, 8)] {
        let (mut network, nodes) = cluster_with(count, |options| {
            options.params.broadcast_updates = is_broadcast;
        });
        let sent = |network: &Network, node: NodeId| {
            network.traffic(node).sent(PacketKind::Metadata).packets
        };
        let large = "x".repeat(METADATA_LEN_MAX - 100);
        for owner in [nodes[0], nodes[nodes.len() / 2], nodes[nodes.len() - 1]] {
            let before = sent(&network, owner);
            set_metadata(&mut network, owner, "large", Some(&large));
            network.run_for(secs(10)).unwrap();
            for observer in &nodes {
                let known = value(&network, *observer, owner, "large");
                assert_eq!(known.as_ref(), Some(&large), "{observer:?}");
            }
            let responses = sent(&network, owner) - before;
            assert!(
                responses <= responses_max,
                "the owner answered {responses} times"
            );
        }
    }
}

#[test]
fn oversized_metadata_is_rejected() {
    let (mut network, nodes) = cluster(2, true);
    let too_long = vec![0; METADATA_LEN_MAX + 1];
    let result = network.command(nodes[0], |core, now| {
        core.set_metadata(now, "long", Some(too_long))
    });
    assert!(matches!(result, Some(Err(MetadataError::Len { .. }))));
    assert_eq!(known(&network, nodes[0], nodes[0]).unwrap().version, 1);
    let mut kept = Metadata::default();
    kept.insert("number", "0").unwrap();
    assert_eq!(*known(&network, nodes[1], nodes[0]).unwrap().entries, kept);
}

#[test]
fn set_metadata_fails_after_leave() {
    let (mut network, nodes) = cluster(2, true);
    let result = network.command(nodes[0], |core, now| {
        core.leave(now, now + secs(5));
        core.set_metadata(now, "late", Some(Vec::new()))
    });
    assert_eq!(result, Some(Err(MetadataError::NotRunning)));
}

/// If the new process no longer has a role, the old role would mislead other members.
#[test]
fn new_generation_never_shows_stale_metadata() {
    let (mut network, nodes) = cluster(4, true);
    set_metadata(&mut network, nodes[3], "role", Some("leader"));
    network.run_for(secs(3)).unwrap();
    let id = MemberId::new("3").unwrap();
    let first = network
        .membership(nodes[3])
        .unwrap()
        .local()
        .record()
        .generation;
    network.restart(nodes[3]);
    let mut seen = 0;
    for _ in 0..2_000 {
        network.run_for(Duration::from_millis(5)).unwrap();
        for observer in &nodes[..3] {
            let view = LiveView::new(network.membership(*observer).unwrap());
            let Some(member) = view.get(&id).filter(|member| member.generation() > first) else {
                continue;
            };
            assert_eq!(
                (member.get("role"), member.get("number")),
                (None, Some("3"))
            );
            seen += 1;
        }
    }
    assert!(seen > 0, "the new generation is seen");
}

#[test]
fn refutation_preserves_draining_state() {
    let (mut network, nodes) = cluster(5, true);
    let id = MemberId::new("2").unwrap();
    network.command(nodes[2], |core, now| core.drain(now));
    let cut = network.add_rule(FaultRule::partition(&[
        &[nodes[2]],
        &[nodes[0], nodes[1], nodes[3], nodes[4]],
    ]));
    network.run_for(secs(30)).unwrap();
    network.remove_rule(cut);
    network.run_for(secs(30)).unwrap();
    for observer in &nodes {
        let core = network.membership(*observer).unwrap();
        assert!(core.member(&id).unwrap().state().is_live());
        assert!(LiveView::new(core).get(&id).is_none(), "{observer:?}");
        assert_eq!(LiveView::new(core).len(), 4);
    }
}
