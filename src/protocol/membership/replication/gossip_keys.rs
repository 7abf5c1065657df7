//! [`GossipKeyManager`] spreads the gossip keys of the cluster, and makes new ones by schedule or
//! on request (`docs/reference/protocol.md`, "Keys"). Without TLS, there are no gossip keys.
//!
//! Keys spread through syncs. When there is a new key, this node syncs with a few members
//! immediately. It also syncs with a member that has a key that this node lacks. [`Keyring`]
//! decides when a key becomes active.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::admission::LinkId;
use crate::crypto::{AdvertisedKeys, GossipKey, Keyring};
use crate::membership::context::MembershipContext;
use crate::membership::identities::IdentityVerifier;
use crate::membership::options::MembershipOptions;
use crate::membership::peers::{Peers, ReplyTo};
use crate::membership::sync;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::frame::{Frame, Reply, WireKeyring};
use phalanx_time::Timestamp;

/// The number of members that get a new key immediately.
const NEW_KEY_FANOUT: usize = 3;
/// The minimum interval between two such pushes. A new key within this interval spreads more
/// slowly, because only members that notice it request it.
const SPREAD_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The shortest time between two requests to the same member for a key that this node lacks.
const UNKNOWN_KEY_INTERVAL: Duration = Duration::from_secs(5);

/// The gossip keys of this node.
#[derive(Debug)]
pub struct GossipKeyManager {
    keyring: Keyring,
    is_tls: bool,
    /// The epoch of the new key that was requested here, until the cluster uses it.
    requested_epoch: Option<u64>,
    /// When a new key may be spread immediately again.
    spread_at: Timestamp,
    /// The members that were asked for an unknown key, and the time of the request.
    requested_at: BTreeMap<MemberId, Timestamp>,
    /// When to check the schedule of rotations again. Until then, another member should make the
    /// new key.
    postponed_to: Timestamp,
}

/// The state of the gossip keys on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GossipKeyStatus {
    /// The epoch of the key for the tags of datagrams.
    pub active_epoch: u64,
    /// The epoch of the newest key.
    pub newest_epoch: u64,
    /// The number of keys.
    pub key_count: usize,
}

/// The reason why there is no new gossip key. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyRotationError {
    /// The node is starting, is leaving, or has stopped.
    #[error("the node is not running")]
    NotRunning,
    /// Without TLS there are no gossip keys.
    #[error("without TLS there are no gossip keys")]
    Plaintext,
}

phalanx_time::debug_as_text! { KeyRotationError; }

// Views.
impl GossipKeyManager {
    /// Returns the state of the gossip keys, or `None` without TLS.
    #[must_use]
    pub fn status(&self) -> Option<GossipKeyStatus> {
        let (active_epoch, newest_epoch) = self.keyring.epochs();
        self.is_tls.then(|| GossipKeyStatus {
            active_epoch,
            newest_epoch,
            key_count: self.keyring.key_ids().count(),
        })
    }

    /// Returns the ids of the gossip keys in ascending order. Without TLS, there are none.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        let mut ids: Vec<_> = self
            .keyring
            .key_ids()
            .filter(|_| self.is_tls)
            .map(|id| id.0)
            .collect();
        ids.sort_unstable();
        ids
    }

    /// Returns the ids of the keys that this node advertises to other members.
    pub(in crate::membership) fn key_ids(&self) -> Vec<u64> {
        self.keyring.advertised_ids()
    }

    pub(in crate::membership) const fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(in crate::membership) const fn next_timeout(&self) -> Option<Timestamp> {
        self.keyring.next_timeout()
    }

    /// Returns when to check whether the schedule requires a new key.
    pub(in crate::membership) fn next_rotation(
        &self,
        options: &MembershipOptions,
    ) -> Option<Timestamp> {
        let interval = options.key_rotation.filter(|_| self.is_tls)?;
        let due = self.keyring.newest_since() + interval;
        Some(due.max(self.postponed_to))
    }
}

// The rotation of keys.
impl GossipKeyManager {
    pub(in crate::membership) fn new(
        now: Timestamp,
        options: &MembershipOptions,
        key: GossipKey,
    ) -> Self {
        let spread = options.params.sync_interval * 3;
        Self {
            keyring: Keyring::new(now, key, spread),
            is_tls: options.certificate.is_some(),
            requested_epoch: None,
            spread_at: Timestamp::default(),
            requested_at: BTreeMap::new(),
            postponed_to: Timestamp::default(),
        }
    }

    /// Makes a new gossip key and spreads it. If the newest key is not active yet and too far
    /// ahead, this happens after it has become active.
    pub(in crate::membership) fn rotate(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
    ) {
        let (_, newest) = self.keyring.epochs();
        self.requested_epoch = Some(newest.wrapping_add(1));
        let fresh = context.secrets.gossip_key();
        if self.keyring.rotate(context.now, &fresh) {
            self.advance(context, peers);
            self.spread(context, peers);
        }
    }

    /// Makes another key active if that is due. If an operator has requested a new key, and an even
    /// newer one becomes active instead, this node makes another one. Otherwise, a Byzantine member
    /// could replace each new key with one that it knows.
    fn advance(&mut self, context: &mut MembershipContext<'_>, peers: &mut Peers) {
        let has_changed = self
            .keyring
            .advance(context.now, context.swim.view().live_len());
        context.admission.set_key_ids(self.key_ids());
        let (active, newest) = self.keyring.epochs();
        match self.requested_epoch.filter(|_| has_changed) {
            Some(wanted) if wanted == active => self.requested_epoch = None,
            Some(wanted) if wanted != newest => self.rotate(context, peers),
            _ => {}
        }
    }

    /// Removes a member that is no longer live.
    pub(in crate::membership) fn forget(&mut self, member: &MemberId) {
        self.keyring.forget(member);
    }

    /// Makes a key active or drops old ones if that is due, and makes a new key if the schedule
    /// requires it.
    pub(in crate::membership) fn handle_timeout(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
        is_running: bool,
    ) {
        if self
            .keyring
            .next_timeout()
            .is_some_and(|at| at <= context.now)
        {
            self.keyring.handle_timeout(context.now);
            self.advance(context, peers);
        }
        let next = self.next_rotation(context.options);
        if next.is_none_or(|at| at > context.now) {
            return;
        }
        // All members have the same schedule. The member with the lowest id makes the new key. If
        // it does not, the next one does so after some time, and so on.
        let own = &context.options.local.id;
        // This counts key groups, because the holder of one certificate could create any number of
        // Sybil members with lower ids.
        let before = context
            .live()
            .filter(|member| member.id() < own)
            .map(|member| context.swim.key_group(member.id().as_str()))
            .collect::<BTreeSet<_>>()
            .len();
        let before = u32::try_from(before).unwrap_or(u32::MAX);
        let delay = (context.options.params.sync_interval * 3).saturating_mul(before);
        let due = context.options.key_rotation.unwrap_or_default() + delay;
        let is_our_turn = self.keyring.newest_since() + due <= context.now;
        if is_our_turn && context.swim.view().live_len() > 1 {
            if is_running {
                self.rotate(context, peers);
            }
        } else {
            self.postponed_to = context.now + context.options.params.sync_interval;
        }
    }
}

// The exchange of keys.
impl GossipKeyManager {
    /// Starts a sync with a member, unless one runs. Returns whether it did.
    pub(in crate::membership) fn sync_with(
        &self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
        with: &MemberId,
    ) -> bool {
        sync::start(context, peers, self.key_ids(), with)
    }

    /// Returns the keys for a member or a joiner. Call this only if the other node gets them.
    pub(in crate::membership) fn export(&mut self) -> WireKeyring {
        if self.is_tls {
            self.keyring.export()
        } else {
            WireKeyring::default()
        }
    }

    /// Returns the keys for a contact point. There are none if no other node has them.
    pub(in crate::membership) fn export_if_shared(&mut self) -> WireKeyring {
        if self.keyring.is_shared() {
            self.export()
        } else {
            WireKeyring::default()
        }
    }

    /// Sends this node's keys to a member that advertises other ones in its hello.
    pub(in crate::membership) fn offer(
        &mut self,
        context: &mut MembershipContext<'_>,
        identities: &IdentityVerifier,
        link: LinkId,
        to: &MemberId,
        theirs: &[u64],
    ) {
        if theirs != self.key_ids() && may_get_keys(context, identities, to) {
            context.send(link, Frame::Keys(self.keyring.export()));
        }
    }

    /// Begins the reply to a sync with this node's keys, if the member advertises other ones.
    pub(in crate::membership) fn reply_to_sync(
        &mut self,
        context: &mut MembershipContext<'_>,
        identities: &IdentityVerifier,
        reply_to: ReplyTo,
        from: &MemberId,
        theirs: &[u64],
    ) {
        if theirs != self.key_ids() && may_get_keys(context, identities, from) {
            reply_to.send_part(context, Reply::Keyring(self.keyring.export()), false);
        }
    }

    /// Handles the keys in the reply to a sync. If the member lacks some keys, this node sends its
    /// own. The member does not answer that, so the exchange ends even if one of the two does not
    /// accept a key.
    pub(in crate::membership) fn receive_reply(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
        identities: &IdentityVerifier,
        link: LinkId,
        from: &MemberId,
        ring: &WireKeyring,
    ) {
        self.install(context, peers, from, ring);
        if self.keyring.has_more_than(ring) && may_get_keys(context, identities, from) {
            context.send(link, Frame::Keys(self.keyring.export()));
        }
    }

    /// Handles the keys of another member.
    pub(in crate::membership) fn install(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
        from: &MemberId,
        ring: &WireKeyring,
    ) {
        if !self.is_tls {
            return;
        }
        let reporter = (from, context.swim.key_group(from.as_str()));
        let is_newer = self.keyring.install(context.now, reporter, ring);
        self.advance(context, peers);
        if is_newer {
            self.spread(context, peers);
        }
    }

    /// Handles the keys of the cluster that this node joins.
    pub(in crate::membership) fn adopt(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
        from: &MemberId,
        ring: &WireKeyring,
    ) {
        if self.is_tls {
            let reporter = (from, context.swim.key_group(from.as_str()));
            let is_newer = self.keyring.adopt(context.now, reporter, ring);
            context.admission.set_key_ids(self.key_ids());
            if is_newer {
                self.spread(context, peers);
            }
        }
    }

    /// Syncs with some members immediately, so that they get a new key.
    fn spread(&mut self, context: &mut MembershipContext<'_>, peers: &mut Peers) {
        if context.now < self.spread_at {
            return;
        }
        self.spread_at = context.now + SPREAD_INTERVAL_MIN;
        for id in context.random_live(NEW_KEY_FANOUT) {
            self.sync_with(context, peers, &id);
        }
    }

    /// Handles a datagram with an unknown key. If it came from the address of a member, this node
    /// asks that member for its keys.
    pub(in crate::membership) fn handle_unknown(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
        from: SocketAddr,
        sender: &str,
    ) {
        let member = context.swim.member(sender);
        if member.is_some_and(|member| member.record().addr == from) {
            self.request_keys(context, peers, sender);
        }
    }

    /// Records the keys that a member has advertised in its own datagram or frame. If this node
    /// lacks one, it asks the member for it.
    pub(in crate::membership) fn handle_advertised(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
        sender: &str,
        advertised: AdvertisedKeys,
    ) {
        if !self.is_tls {
            return;
        }
        if !self.keyring.contains(advertised.newest) {
            self.request_keys(context, peers, sender);
        }
        let member = context.swim.member(sender);
        let member = member.filter(|member| member.state().is_live());
        let key_group = context.swim.key_group(sender);
        if member.is_some_and(|member| {
            self.keyring
                .record_advertised((member.id(), key_group), advertised)
        }) && self.keyring.is_undecided(advertised)
        {
            self.advance(context, peers);
        }
    }

    /// Asks a live member for a key that this node lacks, but not too often.
    fn request_keys(&mut self, context: &mut MembershipContext<'_>, peers: &mut Peers, of: &str) {
        let member = context.swim.member(of);
        let Some(member) = member.filter(|member| member.state().is_live()) else {
            return;
        };
        let now = context.now;
        let id = member.id().clone();
        self.requested_at
            .retain(|_, at| now.saturating_since(*at) < UNKNOWN_KEY_INTERVAL);
        if !self.requested_at.contains_key(&id) {
            self.sync_with(context, peers, &id);
            self.requested_at.insert(id, now);
        }
    }
}

/// Returns whether there are keys, and the certificate of a member is still valid.
fn may_get_keys(
    context: &MembershipContext<'_>,
    identities: &IdentityVerifier,
    id: &MemberId,
) -> bool {
    context.is_tls() && !identities.has_expired(context.now, id)
}
