//! Announcements and offers, and how gossip repairs what they miss.

use super::*;
use crate::member::MetadataDigest;
use crate::swim::spread::announcements::CHANGES_MAX;
use crate::wire::delivery::Delivery::{Announcement, Gossip, Offer};

const NOW: Timestamp = Timestamp::from_secs(1_010);

fn members(count: usize) -> Vec<MemberRecord> {
    (0..count).map(|n| record(&format!("m{n}"), 1, 0)).collect()
}

/// Returns a node that has finished spreading the news of `others`, and has no timer due.
fn settled(others: &[MemberRecord]) -> Swim {
    let mut swim = swim_with_members(SwimConfig::lan(), others);
    swim.dissemination = Dissemination::new(NOW);
    swim.prober.schedule(NOW + Duration::from_secs(60));
    swim.syncs.schedule(NOW + Duration::from_secs(60));
    swim
}

fn deliver(swim: &mut Swim, now: Timestamp, record: &MemberRecord, delivery: Delivery) {
    let update = delivery.mark(&encode_record(record, &[]));
    receive(swim, now, "m0", &GossipMessage::Gossip, &[update]);
}

fn change_own_record(swim: &mut Swim, now: Timestamp) {
    let mut record = swim.local().record().clone();
    record.metadata.version += 1;
    swim.set_local(now, record);
}

/// Lists the records that were sent with the given mark, as "recipient: owner".
fn sent(actions: &[SwimAction], delivery: Delivery) -> Vec<String> {
    let mut sent = Vec::new();
    for (to, body) in sends(actions) {
        for update in GossipBody::decode(body).unwrap().updates() {
            if let UpdateRef::Record(record) = update.unwrap()
                && record.delivery == delivery
            {
                sent.push(format!("{to}: {}", record.id));
            }
        }
    }
    sent
}

#[test]
fn change_is_announced_once_at_every_size() {
    for size in [1, 64, 200] {
        let mut swim = settled(&members(size));
        change_own_record(&mut swim, NOW);
        let actions = run_until(&mut swim, NOW + Duration::from_secs(5));
        let expected: Vec<_> = (0..size).map(|n| format!("m{n}: me")).collect();
        let sent = sent(&actions, Announcement);
        let (first, repeats) = sent.split_at(size);
        assert_eq!(first, expected);
        assert_eq!(repeats.len(), transmissions_max(size + 1) as usize);
        assert!(actions.contains(&SwimAction::Offer(id("me"))));
    }
}

#[test]
fn large_announcement_is_paced() {
    let mut swim = settled(&members(1_000));
    change_own_record(&mut swim, NOW);
    let due = swim.next_timeout().unwrap();
    let first = sent(&run_until(&mut swim, due), Announcement).len();
    let rest = run_until(&mut swim, due + Duration::from_millis(50));
    // The first gossip tick adds two repeats.
    assert_eq!((first, sent(&rest, Announcement).len()), (256 + 2, 744));
}

#[test]
fn announcement_skips_members_that_would_dial() {
    let without_udp = MemberRecord {
        udp: false,
        ..record("tcp", 1, 0)
    };
    let previous_release = MemberRecord {
        accepts_announcements: false,
        ..record("old", 1, 0)
    };
    let mut swim = settled(&[record("m0", 1, 0), without_udp, previous_release]);
    change_own_record(&mut swim, NOW);
    swim.send_announcements(NOW + Duration::from_secs(1));
    assert_eq!(sent(&drain(&mut swim), Announcement), ["m0: me"]);
}

#[test]
fn record_is_gossiped_unless_announced() {
    for (deliveries, is_gossiped, is_offered) in [
        (&[Announcement][..], false, true),
        (&[Announcement, Offer, Gossip], false, true),
        (&[Offer], true, true),
        (&[Offer, Announcement], false, true),
        (&[Gossip], true, false),
    ] {
        let mut swim = settled(&members(3));
        for delivery in deliveries {
            deliver(&mut swim, NOW, &record("m1", 1, 1), *delivery);
        }
        let actions = run_until(&mut swim, NOW + Duration::from_secs(5));
        let offers = actions
            .iter()
            .filter(|it| **it == SwimAction::Offer(id("m1")));
        assert_eq!(offers.count(), usize::from(is_offered), "{deliveries:?}");
        assert_eq!(!sends(&actions).is_empty(), is_gossiped, "{deliveries:?}");
    }
}

#[test]
fn late_announcement_does_not_silence_an_accusation() {
    let mut swim = settled(&members(3));
    let suspicion = accusation("m1", (1, 0), AccusationKind::Suspect, "m2");
    receive(&mut swim, NOW, "m2", &GossipMessage::Gossip, &[suspicion]);
    deliver(&mut swim, NOW, &record("m1", 1, 0), Announcement);
    assert_eq!(swim.queue().len(), 1);
}

#[test]
fn offer_of_known_record_names_its_sender() {
    let mut swim = settled(&members(3));
    let mut changed = record("m1", 1, 1);
    changed.metadata.digest = Some(MetadataDigest([1; 16]));
    deliver(&mut swim, NOW, &changed, Announcement);
    drain(&mut swim);
    deliver(&mut swim, NOW, &changed, Offer);
    let (id, from, delivery) = (id("m1"), id("m0"), Offer);
    let expected = SwimAction::MetadataSender { id, from, delivery };
    assert_eq!(drain(&mut swim), [expected]);
}

#[test]
fn frequent_changes_are_gossiped_instead() {
    let mut swim = settled(&members(3));
    for incarnation in 1..=CHANGES_MAX as u32 {
        deliver(&mut swim, NOW, &record("m1", 1, incarnation), Announcement);
    }
    drain(&mut swim);
    deliver(&mut swim, NOW, &record("m2", 1, 1), Announcement);
    change_own_record(&mut swim, NOW);
    let actions = run_until(&mut swim, NOW);
    assert!(sent(&actions, Announcement).is_empty());
    assert!(!actions.iter().any(|it| matches!(it, SwimAction::Offer(_))));
    assert!(sent(&actions, Gossip).iter().any(|it| it.ends_with("m2")));

    run_until(&mut swim, NOW + Duration::from_secs(3));
    change_own_record(&mut swim, NOW + Duration::from_secs(3));
    swim.send_announcements(NOW + Duration::from_secs(4));
    assert_eq!(sent(&drain(&mut swim), Announcement).len(), 3);
}

#[test]
fn simultaneous_change_is_gossiped_instead() {
    let mut swim = settled(&members(1_000));
    change_own_record(&mut swim, NOW);
    deliver(&mut swim, NOW, &record("m1", 1, 1), Announcement);
    let actions = run_until(&mut swim, NOW + Duration::from_secs(1));
    assert!(sent(&actions, Announcement).is_empty());
    assert!(sent(&actions, Gossip).iter().any(|it| it.ends_with("me")));
}

#[test]
fn ack_repairs_a_missed_announcement() {
    for (has_missed, after_secs, expected) in
        [(true, 2, &["m2: m1"][..]), (false, 2, &[]), (true, 4, &[])]
    {
        let mut swim = settled(&members(3));
        let before = swim.view().hash();
        deliver(&mut swim, NOW, &record("m1", 1, 1), Announcement);
        let view = if has_missed {
            before
        } else {
            swim.view().hash()
        };
        let now = NOW + Duration::from_secs(after_secs);
        swim.handle_timeout(now);
        let ping = GossipMessage::Ping { probe: 1, view };
        receive(&mut swim, now, "m2", &ping, &[]);
        assert_eq!(sent(&drain(&mut swim), Gossip), expected);
    }
}

#[test]
fn contact_point_keeps_its_joiner_up_to_date() {
    let mut swim = settled(&members(3));
    deliver(&mut swim, NOW, &record("m1", 1, 1), Announcement);
    admit_record(&mut swim, NOW, &record("joiner", 1, 0));
    let actions = drain(&mut swim);
    assert_eq!(sent(&actions, Gossip), ["joiner: m1"]);
    assert_eq!(sent(&actions, Announcement).len(), 3);

    swim.offer(&[id("m2"), id("joiner")], &[id("m0")]);
    let offers = sent(&drain(&mut swim), Offer);
    assert_eq!(offers, ["m0: m2", "m0: joiner", "joiner: m2"]);
}

#[test]
fn stale_record_is_not_offered() {
    let mut swim = settled(&members(3));
    swim.withhold(&id("m1"));
    swim.offer(&[id("m1")], &[id("m0")]);
    assert!(sends(&drain(&mut swim)).is_empty());
}

#[test]
fn leaver_is_not_told_of_its_own_leave() {
    let mut swim = settled(&members(3));
    deliver(&mut swim, NOW, &left("m0", 1, 1), Announcement);
    let actions = run_until(&mut swim, NOW + Duration::from_secs(5));
    assert_eq!(state(&swim, "m0"), Some(MemberState::Left));
    assert!(sends(&actions).is_empty());
}
