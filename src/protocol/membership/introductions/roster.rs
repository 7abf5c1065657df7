//! [`Roster`] has the introductions of all members, including tombstones, and the times at which
//! they must be verified again. [`Rejected`] has the introductions that this node does not trust.
//! An introduction stays as long as its member is known, and so does the pair secret that this node
//! shares with the member.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::admission::Introduced;
use crate::membership::context::Context;
use crate::membership::options::Options;
use crate::seal::{GossipKeyPair, PairSecret};
use phalanx_gossip::member::{Generation, IntroductionTag, MemberId};
use phalanx_gossip::swim::UNTRUSTED_MAX;
use phalanx_gossip::wire::hello::IntroductionFields;
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::{Timestamp, WallClock};

/// Verified introductions of other members.
#[derive(Debug)]
pub(super) struct Roster {
    by_id: BTreeMap<MemberId, Arc<Introduced>>,
    by_tag: BTreeMap<IntroductionTag, MemberId>,
    /// The member ids by the public key of their certificates.
    by_key: BTreeMap<[u8; 32], BTreeSet<MemberId>>,
    /// The member ids by the time at which their certificates expire, until that is handled.
    by_expiry: BTreeSet<(Timestamp, MemberId)>,
    /// The time at which all were last verified.
    judged_at: Timestamp,
    wall_clock: WallClock,
    /// The pair secrets that were needed so far, each with the member's generation and this node's
    /// own public key. This map is never iterated, because its order must not affect outputs.
    secrets: HashMap<MemberId, (Generation, [u8; 32], PairSecret)>,
}

impl Roster {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            by_id: BTreeMap::new(),
            by_tag: BTreeMap::new(),
            by_key: BTreeMap::new(),
            by_expiry: BTreeSet::new(),
            judged_at: now,
            wall_clock: WallClock::new(now, now),
            secrets: HashMap::new(),
        }
    }

    /// Compares certificate dates with this clock from now on.
    pub(super) const fn set_wall_clock(&mut self, wall_clock: WallClock) {
        self.wall_clock = wall_clock;
    }

    pub(super) const fn wall_clock(&self) -> WallClock {
        self.wall_clock
    }

    /// Returns whether a certificate of an introduction has expired.
    pub(super) fn has_expired(&self, now: Timestamp, introduced: &Introduced) -> bool {
        introduced.not_after() < self.wall_clock.at(now)
    }

    /// Stores the introduction that a member's record names. It replaces the earlier one.
    pub(super) fn insert(&mut self, introduced: Arc<Introduced>) {
        let id = introduced.fields().id.clone();
        let tag = introduced.hash().tag();
        self.remove(&id);
        self.by_expiry.insert((introduced.not_after(), id.clone()));
        let named = self.by_key.entry(*introduced.key()).or_default();
        named.insert(id.clone());
        self.by_id.insert(id.clone(), introduced);
        self.by_tag.insert(tag, id);
    }

    pub(super) fn remove(&mut self, id: &MemberId) {
        self.secrets.remove(id);
        if let Some(introduced) = self.by_id.remove(id) {
            self.by_tag.remove(&introduced.hash().tag());
            self.by_expiry.remove(&(introduced.not_after(), id.clone()));
            if let Some(named) = self.by_key.get_mut(introduced.key()) {
                named.remove(id);
                if named.is_empty() {
                    self.by_key.remove(introduced.key());
                }
            }
        }
    }

    /// Returns the pair secret that the owner of `own` shares with a member, and the generation of
    /// the member. The secret is calculated only once.
    pub(super) fn secret(
        &mut self,
        own: &GossipKeyPair,
        id: &str,
    ) -> Option<(Generation, &PairSecret)> {
        let is_known = self.secrets.get(id);
        if is_known.is_none_or(|(_, ours, _)| *ours != own.agreement()) {
            let (id, introduced) = self.by_id.get_key_value(id)?;
            let fields = introduced.fields();
            let secret = own.agree(&fields.agreement_key)?;
            let secret = (fields.generation, own.agreement(), secret);
            self.secrets.insert(id.clone(), secret);
        }
        let (generation, _, secret) = self.secrets.get(id)?;
        Some((*generation, secret))
    }

    /// Returns an introduction whose certificates have expired since the last call.
    pub(super) fn next_expired(&mut self, now: Timestamp) -> Option<Arc<Introduced>> {
        let date = self.wall_clock.at(now);
        while self.by_expiry.first().is_some_and(|(at, _)| *at < date)
            && let Some((_, id)) = self.by_expiry.pop_first()
        {
            if let Some(expired) = self.by_id.get(&id) {
                return Some(Arc::clone(expired));
            }
        }
        None
    }

    /// Starts to verify all introductions again.
    pub(super) fn judge_all(&mut self, context: &mut Context<'_>) {
        self.judged_at = context.now;
        for introduced in self.by_id.values() {
            let introduction = introduced.introduction().clone();
            context.admission.verify_fetched(introduction);
        }
    }

    /// Returns when all were last verified.
    #[cfg(any(test, feature = "fault-injection"))]
    pub(super) const fn judged_at(&self) -> Timestamp {
        self.judged_at
    }

    /// Returns when all must be verified again.
    pub(super) fn next_review(&self, options: &Options) -> Option<Timestamp> {
        let is_tls = options.certificate.is_some();
        let age = options.trust_age_max.filter(|_| is_tls)?;
        Some(self.judged_at + age)
    }

    /// Returns when the next certificate expires, or all must be verified again.
    pub(super) fn next_timeout(&self, options: &Options) -> Option<Timestamp> {
        let expiry = self.by_expiry.first();
        let expiry = expiry.map(|(at, _)| self.wall_clock.when(*at) + Duration::from_millis(1));
        expiry.into_iter().chain(self.next_review(options)).min()
    }

    /// Returns all introductions in the order of the member ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Introduced>> {
        self.by_id.values()
    }

    pub(super) fn get(&self, id: &str) -> Option<&Arc<Introduced>> {
        self.by_id.get(id)
    }

    /// Returns the members whose certificates have this public key.
    pub(super) fn named_by(&self, key: &[u8; 32]) -> &BTreeSet<MemberId> {
        const NONE: &BTreeSet<MemberId> = &BTreeSet::new();
        self.by_key.get(key).unwrap_or(NONE)
    }

    /// Returns the introduction with this tag.
    pub(super) fn find(&self, tag: &IntroductionTag) -> Option<&Arc<Introduced>> {
        self.by_id.get(self.by_tag.get(tag)?)
    }
}

/// The introductions that this node does not trust. They are forgotten when the trusted
/// certificates change.
#[derive(Debug, Default)]
pub(super) struct Rejected {
    by_tag: BTreeMap<IntroductionTag, (Code, IntroductionFields)>,
    oldest_first: VecDeque<IntroductionTag>,
}

impl Rejected {
    pub(super) fn get(&self, tag: &IntroductionTag) -> Option<&(Code, IntroductionFields)> {
        self.by_tag.get(tag)
    }

    pub(super) fn insert(&mut self, tag: IntroductionTag, code: Code, fields: IntroductionFields) {
        if self.by_tag.insert(tag, (code, fields)).is_none() {
            self.oldest_first.push_back(tag);
        }
        if self.by_tag.len() > UNTRUSTED_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.by_tag.remove(&oldest);
        }
    }
}
