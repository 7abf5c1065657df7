//! [`Keyring`] has the gossip keys, with which members authenticate datagrams.
//!
//! The id of a key is the first eight bytes of SHA-256 over its epoch (8 bytes, big endian) and its
//! secret. A key is **newer** than another one if its epoch is up to [`EPOCH_JUMP_MAX`] ahead. If
//! the epochs are equal, the key with the higher id is newer. Epochs wrap around, so they cannot be
//! used up. A key goes through these states:
//!
//! ```text
//! newest ──────> active ──────> superseded ──────> dropped
//!    verifies     signs          verifies
//! ```
//!
//! A member may lie about keys, so one member alone cannot make a new key active. Each datagram
//! names the key that its sender uses, and the newest key that its sender has. The newest key
//! becomes active
//!
//! * when all live members have advertised it, or
//! * after the time in which all members must have received it, if half of those that have
//!   advertised any key advertise this one. This time begins with the first key that is newer than
//!   the active one.
//!
//! A node also follows the others. It uses the key that most members are known to use, unless that
//! key is older than its own. So two clusters that merge, or many nodes that start concurrently,
//! soon use one key, even if their epochs are very different.
//!
//! The ring counts key groups ([`KeyGroup`]) instead of members, because the holder of one
//! certificate can create many Sybil members. Each key group can replace the newest key only once
//! until another key becomes active. Otherwise, a member that advertises ever newer keys could
//! delay a rotation forever.
//!
//! A node always keeps the key that it uses and the keys that the other members use. Other keys
//! cannot replace these.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use aws_lc_rs::hmac;
use zeroize::Zeroizing;

use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::KeyGroup;
use phalanx_gossip::wire::datagram::KeyId;
use phalanx_gossip::wire::frame::{WireKey, WireKeyring};
use phalanx_gossip::wire::hash::sha256;
use phalanx_gossip::wire::hello::KEY_IDS_MAX;
use phalanx_time::Timestamp;

/// The maximum number of epochs that a key may be ahead of another one to count as newer.
pub const EPOCH_JUMP_MAX: u64 = 1 << 16;
/// The maximum number of keys that are kept although no member is known to use them. If there are
/// more, the oldest is dropped.
pub const SUPERSEDED_MAX: usize = 8;

/// One gossip key. Its secret is overwritten with zeros when it is dropped, and is never printed.
#[derive(Clone)]
pub struct GossipKey {
    epoch: u64,
    id: KeyId,
    secret: Zeroizing<[u8; 32]>,
    /// The prepared HMAC key. Preparing it for each datagram would double the time for a short one.
    mac: hmac::Key,
}

impl GossipKey {
    /// Creates a key of the first epoch.
    pub(super) fn first(secret: Zeroizing<[u8; 32]>) -> Self {
        Self::new(1, secret)
    }

    /// Creates a key. Its id depends on the epoch too. Otherwise, a member could send others the
    /// same key with different epochs.
    fn new(epoch: u64, secret: Zeroizing<[u8; 32]>) -> Self {
        let mut input = Zeroizing::new([0; 40]);
        input[..8].copy_from_slice(&epoch.to_be_bytes());
        input[8..].copy_from_slice(&*secret);
        let hash = sha256(&*input);
        let id = u64::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"));
        Self {
            epoch,
            id: KeyId(id),
            mac: hmac::Key::new(hmac::HMAC_SHA256, &*secret),
            secret,
        }
    }

    /// Returns its id.
    #[must_use]
    pub const fn id(&self) -> KeyId {
        self.id
    }

    pub(super) const fn mac(&self) -> &hmac::Key {
        &self.mac
    }

    /// Returns how far this key is ahead of another one. Returns `None` if it is older or too far
    /// ahead.
    fn lead(&self, other: &Self) -> Option<(u64, KeyId)> {
        let epochs = self.epoch.wrapping_sub(other.epoch);
        let is_ahead = epochs <= EPOCH_JUMP_MAX && (epochs, self.id) >= (0, other.id);
        is_ahead.then_some((epochs, self.id))
    }

    fn to_wire(&self) -> WireKey {
        WireKey {
            epoch: self.epoch,
            secret: *self.secret,
        }
    }
}

impl From<&WireKey> for GossipKey {
    fn from(key: &WireKey) -> Self {
        Self::new(key.epoch, Zeroizing::new(key.secret))
    }
}

impl fmt::Debug for GossipKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GossipKey({}, {:016x})", self.epoch, self.id.0)
    }
}

/// The keys that a member advertises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdvertisedKeys {
    /// The key that it uses.
    pub active: KeyId,
    /// The newest key that it has.
    pub newest: KeyId,
}

impl AdvertisedKeys {
    /// Reads the keys from the ids in a frame. The first id is the active key, the last one is the
    /// newest.
    #[must_use]
    pub fn from_ids(ids: &[u64]) -> Option<Self> {
        Some(Self {
            active: KeyId(*ids.first()?),
            newest: KeyId(*ids.last()?),
        })
    }

    fn contains(&self, key: KeyId) -> bool {
        self.active == key || self.newest == key
    }
}

/// A member that advertises its keys, and its key group if that is known. All members with an
/// unknown key group count as one.
pub(super) type KeyReporter<'a> = (&'a MemberId, Option<KeyGroup>);

/// The gossip keys of a cluster. There is always at least one.
#[derive(Clone, Debug)]
pub struct Keyring {
    /// The keys in the order in which they were received.
    keys: Vec<GossipKey>,
    active: KeyId,
    newest: KeyId,
    /// When this node received the first key that is newer than the active one.
    newest_since: Timestamp,
    /// The key groups that have replaced the newest key since the current one became active.
    replaced_by: BTreeSet<Option<KeyGroup>>,
    /// The keys that each live member has advertised most recently.
    advertised: BTreeMap<MemberId, (Option<KeyGroup>, AdvertisedKeys)>,
    /// The time in which every member must receive a new key. After the same time again, every
    /// member must use it.
    propagation_time: Duration,
    /// When the newest key may become active, or other keys may be dropped.
    cleanup_at: Option<Timestamp>,
    shared: bool,
}

// Changes of keys.
impl Keyring {
    /// Creates a ring with one key, which is active immediately. `propagation_time` is the time in
    /// which every member must receive a new key, such as a few sync intervals. After this time, a
    /// new key becomes active if half of the members have advertised it. After the same time again,
    /// the keys that it supersedes are dropped.
    #[must_use]
    pub fn new(now: Timestamp, key: GossipKey, propagation_time: Duration) -> Self {
        Self {
            active: key.id,
            newest: key.id,
            newest_since: now,
            replaced_by: BTreeSet::new(),
            keys: vec![key],
            advertised: BTreeMap::new(),
            propagation_time,
            cleanup_at: None,
            shared: false,
        }
    }

    /// Adds a new key, one epoch above the newest one. Returns false if the newest key is too far
    /// ahead of the active one. Then the newest key must become active first.
    pub fn rotate(&mut self, now: Timestamp, fresh: &GossipKey) -> bool {
        let epoch = self.newest_key().epoch.wrapping_add(1);
        let key = GossipKey::new(epoch, fresh.secret.clone());
        let is_near = key.lead(self.active_key()).is_some();
        if is_near {
            self.replace_newest(now, key);
        }
        is_near
    }

    /// Handles the keys that another member advertises on an authenticated connection. This is
    /// always the key that the member uses, and also its newest one if that is newer than this
    /// node's. Returns whether this node has a new newest key. If so, send it to the other members.
    pub fn install(
        &mut self,
        now: Timestamp,
        (from, key_group): KeyReporter<'_>,
        ring: &WireKeyring,
    ) -> bool {
        let keys: Vec<_> = ring
            .keys
            .iter()
            .take(KEY_IDS_MAX)
            .map(GossipKey::from)
            .collect();
        let ids: Vec<_> = keys.iter().map(|key| key.id.0).collect();
        let Some(advertised) = AdvertisedKeys::from_ids(&ids) else {
            return false;
        };
        let newest = keys.iter().max_by_key(|key| self.lead_of(key));
        let newer = newest.filter(|key| self.lead_of(key) > self.lead_of(self.newest_key()));
        let is_newer = newer.is_some() && self.replaced_by.insert(key_group);
        if let Some(key) = newer.filter(|_| is_newer) {
            self.replace_newest(now, key.clone());
        }
        let used = keys.into_iter().find(|key| key.id == advertised.active);
        used.into_iter().for_each(|key| self.insert(key));
        self.advertised
            .insert(from.clone(), (key_group, advertised));
        self.prune(now);
        is_newer
    }

    /// Takes over the keys of a cluster that this node joins while it is alone. It drops the node's
    /// own key, because no other node has it. If another node does have it, because two nodes join
    /// each other concurrently, this does the same as [`Keyring::install`]. The returned value has
    /// the same meaning.
    pub fn adopt(&mut self, now: Timestamp, from: KeyReporter<'_>, ring: &WireKeyring) -> bool {
        let Some(first) = ring.keys.first().filter(|_| !self.shared) else {
            return self.install(now, from, ring);
        };
        let first = GossipKey::from(first);
        let is_newer = !self.contains(first.id);
        *self = Self {
            shared: true,
            ..Self::new(now, first, self.propagation_time)
        };
        self.install(now, from, ring) || is_newer
    }

    /// Records the keys that a live member advertises. Returns whether they have changed.
    pub fn record_advertised(
        &mut self,
        (member, key_group): KeyReporter<'_>,
        advertised: AdvertisedKeys,
    ) -> bool {
        let is_known = self.advertised.get(member) == Some(&(key_group, advertised));
        if !is_known {
            self.advertised
                .insert(member.clone(), (key_group, advertised));
        }
        !is_known
    }

    /// Removes a member that is no longer live.
    pub fn forget(&mut self, member: &MemberId) {
        self.advertised.remove(member);
    }

    /// Makes another key active if enough members have it. `live` is the number of live members,
    /// including this node. Returns whether the active key has changed.
    pub fn advance(&mut self, now: Timestamp, live: usize) -> bool {
        let before = self.active;
        self.adopt_majority_key(now);
        let newest = self.newest;
        if newest != self.active {
            let has = |advertised: &AdvertisedKeys| advertised.contains(newest);
            let members = self
                .advertised
                .values()
                .filter(|(_, advertised)| has(advertised));
            let is_late = self.newest_since + self.propagation_time <= now;
            let is_enough = || 2 * self.count_key_groups(has) >= self.count_key_groups(|_| true);
            if 1 + members.count() >= live || is_late && is_enough() {
                self.activate(now, newest);
            }
        }
        self.active != before
    }

    /// Drops the keys that no member needs any more, if that is due. Returns whether it was due.
    pub fn handle_timeout(&mut self, now: Timestamp) -> bool {
        let is_due = self.cleanup_at.take_if(|at| *at <= now).is_some();
        if is_due {
            let needed = self.needed();
            self.keys.retain(|key| needed.contains(&key.id));
            self.prune(now);
        }
        is_due
    }

    /// Returns the keys for a frame. Send them only over an authenticated connection.
    #[must_use]
    pub fn export(&mut self) -> WireKeyring {
        self.shared = true;
        let mut keys = vec![self.active_key().to_wire()];
        if self.newest != self.active {
            keys.push(self.newest_key().to_wire());
        }
        WireKeyring { keys }
    }

    /// Makes the key active that most members are known to use, unless it is older than this
    /// node's. If two keys have equally many users, it takes the one that more members have. If
    /// these numbers are equal too, it takes the one with the higher epoch and id. So all nodes
    /// choose the same key.
    fn adopt_majority_key(&mut self, now: Timestamp) {
        let active = self.active_key();
        let used = self.keys.iter().filter_map(|key| {
            let is_older = key.id != active.id && active.lead(key).is_some();
            let users = self.count_key_groups(|advertised| advertised.active == key.id);
            let holders = self.count_key_groups(|advertised| advertised.contains(key.id));
            (users > 0 && !is_older).then_some((users, holders, key.epoch, key.id))
        });
        if let Some((_, _, _, id)) = used.max()
            && id != self.active
        {
            self.activate(now, id);
        }
    }

    /// Makes a known key the active one.
    fn activate(&mut self, now: Timestamp, id: KeyId) {
        self.active = id;
        let newest = self
            .keys
            .iter()
            .max_by_key(|key| self.lead_of(key))
            .map_or(id, |key| key.id);
        if newest != self.newest {
            self.newest = newest;
            self.newest_since = now;
        }
        self.replaced_by.clear();
        self.cleanup_at = Some(now + self.propagation_time);
    }

    /// Makes this key the newest one.
    fn replace_newest(&mut self, now: Timestamp, key: GossipKey) {
        if self.newest == self.active {
            self.newest_since = now;
            self.cleanup_at = Some(now + self.propagation_time);
        }
        self.newest = key.id;
        self.insert(key);
    }

    /// Adds a key, unless the ring has it already.
    fn insert(&mut self, key: GossipKey) {
        if !self.contains(key.id) {
            self.keys.push(key);
        }
    }

    /// If there are too many keys that no member needs, drops the oldest of them. Also schedules
    /// the next removal.
    fn prune(&mut self, now: Timestamp) {
        if self.keys.len() > SUPERSEDED_MAX {
            let needed = self.needed();
            let idle = |key: &GossipKey| !needed.contains(&key.id);
            let mut surplus = self.keys.iter().filter(|key| idle(key)).count();
            self.keys.retain(|key| {
                let is_surplus = surplus > SUPERSEDED_MAX && idle(key);
                surplus -= usize::from(is_surplus);
                !is_surplus
            });
        }
        if self.keys.len() > 1 && self.cleanup_at.is_none() {
            self.cleanup_at = Some(now + self.propagation_time);
        }
    }

    /// Returns the keys that must stay. These are this node's own keys, and the keys of members
    /// that have not advertised the active one as their newest. The other members will soon use the
    /// active one.
    fn needed(&self) -> Vec<KeyId> {
        let mut needed: Vec<_> = self
            .advertised
            .values()
            .map(|(_, advertised)| advertised)
            .filter(|advertised| advertised.newest != self.active)
            .map(|advertised| advertised.active)
            .collect();
        needed.extend([self.active, self.newest]);
        needed.sort_unstable();
        needed.dedup();
        needed
    }
}

// Views.
impl Keyring {
    /// Returns the number of key groups with such keys, including this node.
    fn count_key_groups(&self, has: impl Fn(&AdvertisedKeys) -> bool) -> usize {
        let active = self.active;
        let newest = self.newest;
        let others: BTreeSet<_> = self
            .advertised
            .values()
            .filter(|(_, advertised)| has(advertised))
            .map(|(key_group, _)| key_group)
            .collect();
        others.len() + usize::from(has(&AdvertisedKeys { active, newest }))
    }

    /// Returns whether another node has this node's keys, because this node has sent or received
    /// them.
    #[must_use]
    pub const fn is_shared(&self) -> bool {
        self.shared
    }

    /// Returns whether `other` lacks a key that [`Keyring::export`] returns.
    #[must_use]
    pub fn has_more_than(&self, other: &WireKeyring) -> bool {
        let theirs: Vec<_> = other
            .keys
            .iter()
            .map(|key| GossipKey::from(key).id)
            .collect();
        !theirs.contains(&self.active) || !theirs.contains(&self.newest)
    }

    /// Returns when a key may become active or be dropped.
    #[must_use]
    pub const fn next_timeout(&self) -> Option<Timestamp> {
        self.cleanup_at
    }

    /// Returns whether another key may become active after a member has advertised these keys. If
    /// so, call [`Keyring::advance`].
    #[must_use]
    pub fn is_undecided(&self, advertised: AdvertisedKeys) -> bool {
        advertised.active != self.active || self.newest != self.active
    }

    /// Returns the key for the tags of sent datagrams.
    #[must_use]
    pub const fn active(&self) -> KeyId {
        self.active
    }

    /// Returns the newest key.
    #[must_use]
    pub const fn newest(&self) -> KeyId {
        self.newest
    }

    /// Returns the epochs of the active key and of the newest one.
    #[must_use]
    pub fn epochs(&self) -> (u64, u64) {
        (self.active_key().epoch, self.newest_key().epoch)
    }

    /// Returns when this node received the first key that is newer than the active one.
    #[must_use]
    pub const fn newest_since(&self) -> Timestamp {
        self.newest_since
    }

    /// Returns whether the ring has this key.
    #[must_use]
    pub fn contains(&self, id: KeyId) -> bool {
        self.key(id).is_some()
    }

    /// Returns the ids of the keys that [`Keyring::export`] returns, in the same order. If two
    /// nodes have equal lists, they need not exchange keys.
    #[must_use]
    pub fn advertised_ids(&self) -> Vec<u64> {
        let mut ids = vec![self.active.0, self.newest.0];
        ids.dedup();
        ids
    }

    /// Returns the ids of all keys.
    pub fn key_ids(&self) -> impl Iterator<Item = KeyId> {
        self.keys.iter().map(|key| key.id)
    }

    pub(super) fn key(&self, id: KeyId) -> Option<&GossipKey> {
        self.keys.iter().find(|key| key.id == id)
    }

    pub(super) fn active_key(&self) -> &GossipKey {
        self.key(self.active)
            .expect("the active key is never dropped")
    }

    fn newest_key(&self) -> &GossipKey {
        self.key(self.newest)
            .expect("the newest key is never dropped")
    }

    /// Returns how far a key is ahead of the active one. `None` is less than any other value.
    fn lead_of(&self, key: &GossipKey) -> Option<(u64, KeyId)> {
        key.lead(self.active_key())
    }
}

#[cfg(test)]
mod tests;
