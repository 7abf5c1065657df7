//! Tests of one keyring, and of several that exchange keys.

use super::*;

const NOW: Timestamp = Timestamp::from_secs(100);
const PROPAGATION_TIME: Duration = Duration::from_secs(30);

fn wire_key(epoch: u64, byte: u8) -> WireKey {
    WireKey {
        epoch,
        secret: [byte; 32],
    }
}

fn key(epoch: u64, byte: u8) -> GossipKey {
    GossipKey::from(&wire_key(epoch, byte))
}

fn ring(epoch: u64, byte: u8) -> Keyring {
    Keyring::new(NOW, key(epoch, byte), PROPAGATION_TIME)
}

fn id(number: usize) -> MemberId {
    MemberId::new(&number.to_string()).unwrap()
}

/// Returns a member with its own key group.
fn reporter(id: &MemberId) -> KeyReporter<'_> {
    (id, id.as_str().parse().ok().map(KeyGroup::Member))
}

/// Lets another member advertise these keys, beginning with the one that it uses.
fn install(ring: &mut Keyring, from: usize, keys: &[WireKey]) -> bool {
    let keys = keys.to_vec();
    ring.install(NOW, reporter(&id(from)), &WireKeyring { keys })
}

/// Some members that exchange keys. The last `byzantine` of them do not follow the rules.
struct KeyringCluster {
    now: Timestamp,
    rings: Vec<Keyring>,
    byzantine: usize,
}

impl KeyringCluster {
    /// Creates a cluster in which all members have the same key.
    fn formed(count: usize) -> Self {
        Self::of((0..count).map(|_| ring(1, 1)).collect())
    }

    fn of(rings: Vec<Keyring>) -> Self {
        Self {
            now: NOW,
            rings,
            byzantine: 0,
        }
    }

    fn honest(&self) -> std::ops::Range<usize> {
        0..self.rings.len() - self.byzantine
    }

    /// Lets each honest member sync with the next ones, as after a rotation, and receive datagrams
    /// from all members whose keys it has.
    fn gossip_round(&mut self) {
        let honest = self.honest();
        for from in honest.clone() {
            for step in [1, 2, 5] {
                let to = (from + step) % honest.end;
                if from != to {
                    self.send_keys(from, to);
                    self.send_keys(to, from);
                }
            }
        }
        for (from, to) in honest
            .clone()
            .flat_map(|from| honest.clone().map(move |to| (from, to)))
        {
            let active = self.rings[from].active();
            let newest = self.rings[from].newest();
            if from != to && self.rings[to].contains(active) {
                self.rings[to]
                    .record_advertised(reporter(&id(from)), AdvertisedKeys { active, newest });
            }
        }
        let now = self.now;
        let live = self.rings.len();
        for ring in &mut self.rings {
            ring.handle_timeout(now);
            ring.advance(now, live);
        }
        self.now += Duration::from_secs(1);
    }

    fn send_keys(&mut self, from: usize, to: usize) {
        let keys = self.rings[from].export();
        self.rings[to].install(self.now, reporter(&id(from)), &keys);
    }

    /// Returns the number of seconds until all honest members use and have only one key.
    fn converge(&mut self) -> Option<usize> {
        (0..200).find(|_| {
            self.gossip_round();
            let honest = &self.rings[self.honest()];
            honest
                .iter()
                .all(|ring| ring.key_ids().collect::<Vec<_>>() == [honest[0].active()])
        })
    }

    /// Returns whether each honest member can read the datagrams of all others.
    fn all_read_all(&self) -> bool {
        let honest = &self.rings[self.honest()];
        let reads = |ring: &Keyring| honest.iter().all(|other| ring.contains(other.active()));
        honest.iter().all(reads)
    }
}

#[test]
fn gossip_key_id_is_hash_of_epoch_and_secret() {
    // head -c 40 /dev/zero | sha256sum
    assert_eq!(key(0, 0).id(), KeyId(0x2c34_ce1d_f23b_838c));
    assert_ne!(key(2, 0).id(), key(1, 0).id());
}

#[test]
fn new_key_activates_once_all_members_have_it() {
    let mut ring = ring(1, 1);
    let new = key(2, 2).id();
    let old = ring.active();
    assert!(install(&mut ring, 1, &[wire_key(1, 1), wire_key(2, 2)]));
    assert!(
        !install(&mut ring, 1, &[wire_key(1, 1), wire_key(2, 2)]),
        "already known"
    );
    assert!(!ring.advance(NOW, 3), "one member has not shown it");
    assert_eq!((ring.active(), ring.newest()), (old, new));
    let advertised = AdvertisedKeys {
        active: old,
        newest: new,
    };
    assert!(
        ring.record_advertised(reporter(&id(2)), advertised)
            && !ring.record_advertised(reporter(&id(2)), advertised)
    );
    assert!(ring.advance(NOW, 3));
    assert_eq!(ring.active(), new);
    assert!(ring.contains(old), "others may still tag with it");
    assert_eq!(ring.next_timeout(), Some(NOW + PROPAGATION_TIME));
    assert!(ring.handle_timeout(NOW + PROPAGATION_TIME));
    assert_eq!(ring.key_ids().collect::<Vec<_>>(), [new]);
    assert_eq!(ring.next_timeout(), None);
}

#[test]
fn new_key_activates_with_majority_after_timeout() {
    for (advertised_by, is_activated) in [(0, false), (1, false), (2, true)] {
        let mut ring = ring(1, 1);
        let old = ring.active();
        ring.rotate(NOW, &key(1, 2));
        let newest = ring.newest();
        for member in 1..=4 {
            let newest = if member <= advertised_by { newest } else { old };
            ring.record_advertised(
                reporter(&id(member)),
                AdvertisedKeys {
                    active: old,
                    newest,
                },
            );
        }
        assert!(!ring.advance(NOW + PROPAGATION_TIME / 2, 5));
        assert_eq!(
            ring.advance(NOW + PROPAGATION_TIME, 5),
            is_activated,
            "{advertised_by}"
        );
    }
}

#[test]
fn key_epochs_wrap_around() {
    let mut ring = ring(u64::MAX, 1);
    assert!(ring.rotate(NOW, &key(1, 2)));
    assert_eq!(ring.epochs(), (u64::MAX, 0));
    assert!(ring.advance(NOW, 1));
    assert_eq!(ring.epochs(), (0, 0));
    assert!(!ring.advance(NOW, 1), "the previous one is older");
}

#[test]
fn key_epoch_jump_is_bounded() {
    let mut ring = ring(1, 1);
    let far = 2 + EPOCH_JUMP_MAX;
    assert!(!install(&mut ring, 1, &[wire_key(1, 1), wire_key(far, 2)]));
    assert!(install(
        &mut ring,
        1,
        &[wire_key(1, 1), wire_key(far - 1, 2)]
    ));
    assert!(!ring.rotate(NOW, &key(1, 3)), "nobody would take it");
    assert!(ring.advance(NOW, 2));
    assert!(ring.rotate(NOW, &key(1, 3)));
    assert_eq!(ring.epochs(), (far - 1, far));
}

#[test]
fn lone_joiner_adopts_cluster_keys() {
    let mut ring = ring(1, 1);
    assert!(!ring.is_shared());
    let keys = vec![wire_key(1, 2), wire_key(9, 3)];
    assert!(ring.adopt(NOW, reporter(&id(1)), &WireKeyring { keys }));
    assert_eq!(ring.active(), key(1, 2).id(), "the cluster's active one");
    assert_eq!(ring.advertised_ids(), [key(1, 2).id().0, key(9, 3).id().0]);
    assert_eq!(ring.key_ids().count(), 2);
    assert!(ring.is_shared());
    assert!(
        !ring.adopt(NOW, reporter(&id(1)), &WireKeyring::default()),
        "nothing to take"
    );
}

#[test]
fn mutual_joiners_converge_on_one_key() {
    let mut one = ring(1, 1);
    let mut two = ring(1, 2);
    let from_one = one.export();
    let from_two = two.export();
    one.adopt(NOW, reporter(&id(2)), &from_two);
    two.adopt(NOW, reporter(&id(1)), &from_one);
    assert!(one.contains(two.active()) && two.contains(one.active()));
    one.advance(NOW, 2);
    two.advance(NOW, 2);
    assert_eq!(one.active(), two.active());
}

#[test]
fn concurrently_started_nodes_converge_on_one_key() {
    for count in [2, 3, 10, 50, 120] {
        let ring = |n: usize| ring(1, u8::try_from(n).unwrap());
        let mut cluster = KeyringCluster::of((0..count).map(ring).collect());
        let after = cluster.converge();
        println!("figure {count} first keys become one after {after:?} s");
        assert!(after.is_some(), "{count}");
    }
}

#[test]
fn merged_clusters_converge_on_one_key() {
    let far = 10 * EPOCH_JUMP_MAX;
    for epochs in [
        [1, 2, 2],
        [1, 400, 1],
        [1, far, far],
        [far, 1, 2 * far],
        [0, u64::MAX, 0],
    ] {
        for sizes in [
            [5, 5, 0],
            [1, 9, 0],
            [3, 7, 0],
            [7, 3, 0],
            [4, 3, 3],
            [1, 1, 1],
        ] {
            let mut rings = Vec::new();
            for ((epoch, size), byte) in epochs.into_iter().zip(sizes).zip(1..) {
                rings.extend((0..size).map(|_| ring(epoch, byte)));
            }
            let mut cluster = KeyringCluster::of(rings);
            assert!(cluster.converge().is_some(), "{epochs:?} {sizes:?}");
        }
    }
}

/// A hundred times a second, each victim gets another invalid key that is newer than all before.
/// The others must still be able to rotate their keys repeatedly.
#[test]
fn byzantine_member_cannot_disrupt_key_rotation() {
    for count in [3, 4, 5, 10] {
        let mut cluster = KeyringCluster::formed(count);
        cluster.byzantine = 1;
        cluster.gossip_round();
        let mut junk = 0_u64;
        let mut used = BTreeSet::new();
        for second in 0..200 {
            for _ in 0..100 {
                for victim in cluster.honest() {
                    junk += 1;
                    let mut secret = [7; 32];
                    secret[..8].copy_from_slice(&junk.to_be_bytes());
                    let near = cluster.rings[victim].epochs().0;
                    let keys = [near, near.wrapping_add(1 + junk % EPOCH_JUMP_MAX)];
                    let keys = keys.map(|epoch| WireKey { epoch, secret }).to_vec();
                    let now = cluster.now;
                    let ring = &mut cluster.rings[victim];
                    ring.install(now, reporter(&id(count - 1)), &WireKeyring { keys });
                    ring.advance(now, count);
                    assert!(ring.key_ids().count() <= SUPERSEDED_MAX + 4);
                }
                assert!(cluster.all_read_all(), "{count} members, {second} s");
            }
            cluster.gossip_round();
            used.insert(cluster.rings[0].active());
        }
        println!("figure {count} members use {} keys meanwhile", used.len());
        assert!(used.len() > 4, "{count}: {used:?}");
        // From now on, the Byzantine member is silent, but stays a member.
        let now = cluster.now;
        let fresh = key(1, 99);
        let try_rotate = |cluster: &mut KeyringCluster| cluster.rings[0].rotate(now, &fresh);
        let waited = (0..100).find(|_| {
            cluster.gossip_round();
            try_rotate(&mut cluster)
        });
        let rotated = cluster.rings[0].newest();
        let used = (0..100).find(|_| {
            cluster.gossip_round();
            cluster.rings[cluster.honest()]
                .iter()
                .all(|ring| ring.active() == rotated)
        });
        println!("figure {count} members rotate {waited:?} s and {used:?} s after the attack");
        assert!(waited.is_some() && used.is_some(), "{count}");
    }
}

#[test]
fn keyring_debug_output_hides_secrets() {
    let ring = ring(1, 0x5a);
    let printed = format!("{ring:?} {:?}", ring.active_key().to_wire());
    for form in ["90", "5a5a", "0x5a", "ZZ"] {
        assert!(
            !printed
                .replace(&format!("{:016x}", ring.active().0), "")
                .contains(form),
            "{printed}"
        );
    }
}
