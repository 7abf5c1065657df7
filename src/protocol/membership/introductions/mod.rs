//! [`Introductions`] checks each received record before failure detection gets it. A record must
//! have a signature of its owner, whose certificate this node trusts (`docs/PROTOCOL.md`,
//! "Records").
//!
//! | module | owns |
//! |---|---|
//! | `roster` | the introductions of the members, and those that this node does not trust |
//! | `parking` | records that wait for their introductions, and the requests for these |
//! | `pairs` | the proof that the target of a probe has answered a relay |
//! | `renewal` | the change to another certificate of this node |
//! | `trust` | members whose certificates expire, are refused, or are verified again |
//! | `certificates` | questions about certificates, such as which key may use an id |
//!
//! With TLS, each member signs its records with its gossip key pair. A verified introduction says
//! to which member the key pair belongs:
//!
//! ```text
//! record of id, generation ── names ──> introduction ── signed by ──> certificate
//!            └──── signed by ────────── its gossip key pair         the id is reserved for its key
//! ```
//!
//! This node checks only records that would be news, so it verifies none twice. When the
//! certificate of a member expires, this node closes the connections with the member.
//! [`ExpiredMember`](super::ExpiredMember) decides whether it stays a member. When the trusted
//! certificates change, this node verifies all introductions again. It also does so regularly if
//! [`Options::trust_age_max`](super::Options::trust_age_max) is set.
//!
//! Without TLS, this node accepts all records.

mod certificates;
mod pairs;
mod parking;
mod renewal;
mod roster;
mod trust;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::connections::{Connections, paged};
use super::context::Context;
use super::local::Local;
use crate::admission::{Introduced, LinkId};
use crate::seal;
use phalanx_gossip::member::{Generation, IntroductionTag, MemberId};
use phalanx_gossip::swim::BodyError;
use phalanx_gossip::wire::frame::{Frame, PageEntry};
use phalanx_gossip::wire::hello::Introduction;
use phalanx_gossip::wire::message::GossipBody;
use phalanx_gossip::wire::update::{RecordRef, UpdateRef, decode_record, record_statement};
use phalanx_time::Timestamp;
use phalanx_trust::GoodSignatures;

#[cfg(not(any(test, feature = "fault-injection")))]
pub(super) use certificates::IdClaim;
#[cfg(any(test, feature = "fault-injection"))]
pub use certificates::IdClaim;
pub use certificates::{Certificates, SoonestExpiry, UNREACHED_MAX, UntrustedMember};
pub use parking::{ASKED_MAX, PARKED_FOR, PARKED_MAX, PARKED_PAGES_MAX};
pub use renewal::{CertificateOffer, WaitingCertificate};
pub(super) use renewal::{Opinion, Step, refuses_certificate};

use parking::{Parked, Parking};
use renewal::Renewal;
use roster::{Rejected, Roster};

/// Counters of signed records, since the start. Each record that would be news is counted once for
/// its result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordStats {
    /// Verified signatures.
    pub verified: u64,
    /// Records that were dropped because they did not come from their owner.
    pub forged: u64,
    /// Records that were dropped because their id belongs to another key.
    pub other_key: u64,
    /// Records of new members that were dropped because their key has too many members that this
    /// node has never reached.
    pub crowded: u64,
    /// Records that had to wait for their introduction.
    pub parked: u64,
    /// Introductions that were fetched for waiting records.
    pub fetched: u64,
    /// Records that are waiting now.
    pub waiting: usize,
}

/// Checks records and introductions. See the [module documentation](self).
#[derive(Debug)]
pub(super) struct Introductions {
    roster: Roster,
    rejected: Rejected,
    pub(super) parking: Parking,
    pub(super) renewal: Renewal,
    /// Signatures that other nodes of this process have verified.
    signatures: Option<GoodSignatures>,
    source: Told,
    stats: RecordStats,
}

/// The source of the latest records.
#[derive(Debug, Default)]
pub(super) struct Told {
    pub(super) by: String,
    /// True if the source was gossip, which others may receive at the same time. False if it was a
    /// page of the member's view.
    pub(super) is_news: bool,
}

impl Told {
    fn set(&mut self, by: &str, is_news: bool) {
        self.is_news = is_news;
        self.by.clear();
        self.by.push_str(by);
    }
}

/// The result of the check of a record.
#[derive(Debug)]
enum Origin {
    /// It comes from its owner. But the key of its certificate has too many members that this node
    /// has never reached.
    Crowded,
    /// It does not come from its owner. It names the introduction of another generation or member,
    /// or its signature is wrong.
    Forged,
    /// It comes from its owner, but the id belongs to another key.
    OtherKey,
    /// It comes from its owner. This node's own introduction is not in the roster.
    Owner(Option<Arc<Introduced>>),
    /// It names an introduction that this node does not know.
    Unknown(IntroductionTag),
    /// It comes from its owner, but this node does not trust the owner's certificate.
    Untrusted,
}

impl Introductions {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            roster: Roster::new(now),
            rejected: Rejected::default(),
            parking: Parking::default(),
            renewal: Renewal::default(),
            signatures: None,
            source: Told::default(),
            stats: RecordStats::default(),
        }
    }

    /// Shares the verified signatures with other nodes of this process.
    pub(super) fn share(&mut self, signatures: GoodSignatures) {
        self.signatures = Some(signatures);
    }

    /// Borrows the state that is necessary to answer questions about certificates.
    pub(super) fn certificates<'a>(&'a self, context: &'a Context<'_>) -> Certificates<'a> {
        Certificates {
            now: context.now,
            options: context.options,
            swim: context.swim,
            admission: context.admission,
            introductions: self,
        }
    }

    /// Records that the next record comes from this member itself, over a proven connection.
    pub(super) fn hear_from(&mut self, member: &MemberId) {
        self.source.set(member.as_str(), false);
    }

    pub(super) const fn source(&self) -> &Told {
        &self.source
    }

    pub(super) fn stats(&self) -> RecordStats {
        let mut stats = self.stats;
        self.parking.count(&mut stats);
        stats
    }

    /// Returns when all introductions were last verified.
    #[cfg(any(test, feature = "fault-injection"))]
    pub(super) const fn judged_at(&self) -> Timestamp {
        self.roster.judged_at()
    }

    /// Returns the introduction of a member.
    pub(super) fn of(&self, id: &MemberId) -> Option<&Arc<Introduced>> {
        self.roster.get(id.as_str())
    }

    /// Returns the UDP port of a member for QUIC connections with messages, if its introduction has
    /// one.
    pub(super) fn quic_port(&self, context: &Context<'_>, id: &MemberId) -> Option<u16> {
        let held = context.swim.member(id.as_str())?;
        let introduced = self.roster.find(&held.record().introduction?)?;
        introduced.fields().quic
    }

    /// Returns whether a certificate of a member has expired.
    pub(super) fn has_expired(&self, now: Timestamp, id: &MemberId) -> bool {
        let introduced = self.roster.get(id.as_str());
        introduced.is_some_and(|introduced| self.roster.has_expired(now, introduced))
    }

    /// Drops the introduction of a forgotten member.
    pub(super) fn forget(&mut self, id: &MemberId) {
        self.roster.remove(id);
    }
}

// Received records.
impl Introductions {
    /// Passes a gossip body to failure detection, but without records that fail the check.
    pub(super) fn receive_body(
        &mut self,
        context: &mut Context<'_>,
        local: &Local,
        from: &str,
        generation: Generation,
        body: &GossipBody<'_>,
    ) -> Result<(), BodyError> {
        let now = context.now;
        self.source.set(from, true);
        if !context.is_tls() {
            return context.swim.handle_body(now, from, generation, body);
        }
        let sender = context.swim.open_body(from, generation)?;
        let mut updates = body.updates();
        let mut outcome = Ok(());
        while let Some(update) = context.swim.next_news(&mut updates) {
            match update {
                Ok(UpdateRef::Record(record)) => self.receive_record(context, local, from, &record),
                Ok(update) => context.swim.handle_update(now, &update),
                Err(error) => outcome = Err(error),
            }
        }
        let (message, proof) = self.check_proof(context, local, body.message);
        context.swim.close_body(now, sender, &message, proof);
        outcome
    }

    fn receive_record(
        &mut self,
        context: &mut Context<'_>,
        local: &Local,
        from: &str,
        record: &RecordRef<'_>,
    ) {
        match self.origin(context, local, record) {
            Origin::Owner(introduced) => {
                let update = UpdateRef::Record(record.clone());
                context.swim.handle_update(context.now, &update);
                self.keep(context, introduced);
            }
            Origin::Unknown(tag) => {
                let entry = PageEntry {
                    record: record.encoded.to_vec(),
                    verdict: None,
                };
                let from = MemberId::new(from).expect("the sender is a member");
                self.parking.park(context.now, tag, from, None, entry);
            }
            Origin::Untrusted => context.swim.update_untrusted(Some(record.to_record())),
            Origin::Crowded | Origin::Forged | Origin::OtherKey => {}
        }
    }

    /// Merges a page of a member's view. Returns this node's entries that supersede those in the
    /// page. Returns `None` if an entry is invalid. The entries before it stay merged.
    pub(super) fn receive_page(
        &mut self,
        context: &mut Context<'_>,
        local: &Local,
        from: &MemberId,
        link: LinkId,
        entries: Vec<PageEntry>,
    ) -> Option<Vec<PageEntry>> {
        let mut answers = Vec::new();
        for entry in entries {
            let answer = self.receive_entry(context, local, from.clone(), Some(link), entry)?;
            answers.extend(answer);
        }
        Some(answers)
    }

    /// Merges one entry of a page. Returns this node's entry that supersedes it, if there is one.
    /// The outer `None` means that the entry is invalid.
    pub(super) fn receive_entry(
        &mut self,
        context: &mut Context<'_>,
        local: &Local,
        from: MemberId,
        via: Option<LinkId>,
        entry: PageEntry,
    ) -> Option<Option<PageEntry>> {
        let now = context.now;
        self.source.set(from.as_str(), false);
        if !context.is_tls() {
            return context.swim.merge(now, &from, &entry).ok();
        }
        let record = decode_record(&entry.record).ok()?;
        let is_gone = entry.verdict.is_some() && context.swim.member(record.id).is_none();
        let is_own = record.id == context.options.local.id.as_str();
        let is_news = context.swim.view().is_news(record.id, &record.version());
        if !is_news || is_gone && !is_own {
            return context.swim.merge(now, &from, &entry).ok();
        }
        match self.origin(context, local, &record) {
            Origin::Owner(introduced) => {
                let answer = context.swim.merge(now, &from, &entry).ok();
                self.keep(context, introduced);
                answer
            }
            Origin::Unknown(tag) => {
                self.parking.park(now, tag, from, via, entry);
                Some(None)
            }
            Origin::Untrusted => {
                context.swim.update_untrusted(Some(record.to_record()));
                Some(None)
            }
            Origin::Crowded | Origin::OtherKey => Some(None),
            Origin::Forged => None,
        }
    }

    /// Stores an introduction if the known record of its member names it.
    pub(super) fn keep(&mut self, context: &mut Context<'_>, introduced: Option<Arc<Introduced>>) {
        let Some(introduced) = introduced else {
            return;
        };
        let member = context.swim.member(introduced.fields().id.as_str());
        let named = member.and_then(|member| member.record().introduction);
        if named == Some(introduced.hash().tag()) {
            if self.roster.find(&introduced.hash().tag()).is_none() {
                self.renewal.ask_soon(context.now);
            }
            set_key(context, &introduced);
            self.roster.insert(introduced);
        }
    }

    /// Tells failure detection which members have another key than this node. Call this after a
    /// change of this node's key.
    pub(super) fn set_keys(&self, context: &mut Context<'_>) {
        self.roster
            .iter()
            .for_each(|introduced| set_key(context, introduced));
    }
}

// Checks of records.
impl Introductions {
    /// Checks a record that would be news, and counts the result.
    fn origin(&mut self, context: &Context<'_>, local: &Local, record: &RecordRef<'_>) -> Origin {
        let origin = self.judge(context, local, record);
        match origin {
            Origin::Forged => self.stats.forged += 1,
            Origin::OtherKey => self.stats.other_key += 1,
            Origin::Crowded => self.stats.crowded += 1,
            Origin::Owner(_) | Origin::Unknown(_) | Origin::Untrusted => {}
        }
        origin
    }

    fn judge(&mut self, context: &Context<'_>, local: &Local, record: &RecordRef<'_>) -> Origin {
        let Some(tag) = record.introduction else {
            return Origin::Forged;
        };
        let is_own = record.id == context.options.local.id.as_str();
        if is_own && record.generation == local.generation() {
            let is_held = *record.encoded == **context.swim.local().encoded();
            let key = local.gossip().map(seal::GossipKeyPair::public);
            return match is_held || key.is_some_and(|key| self.is_signed(context, &key, record)) {
                true => Origin::Owner(None),
                false => Origin::Forged,
            };
        }
        let certificates = self.certificates(context);
        // If this node stops trusting a member, it keeps the introduction, because the id stays
        // reserved for the key.
        let known = certificates
            .find(&tag)
            .filter(|_| self.rejected.get(&tag).is_none());
        let Some(introduced) = known.cloned() else {
            return self.judge_unknown(context, tag, record);
        };
        let fields = introduced.fields();
        if fields.id.as_str() != record.id || fields.generation != record.generation {
            return Origin::Forged;
        }
        if certificates.claim(&introduced) != IdClaim::Granted {
            return Origin::OtherKey;
        }
        if context.swim.member(record.id).is_none() && certificates.is_crowded(&introduced) {
            return Origin::Crowded;
        }
        match self.is_signed(context, &fields.gossip_key, record) {
            true => Origin::Owner(Some(introduced)),
            false => Origin::Forged,
        }
    }

    /// Checks a record whose introduction this node does not know or does not trust.
    fn judge_unknown(
        &mut self,
        context: &Context<'_>,
        tag: IntroductionTag,
        record: &RecordRef<'_>,
    ) -> Origin {
        let Some((_, fields)) = self.rejected.get(&tag) else {
            return Origin::Unknown(tag);
        };
        let is_about = fields.id.as_str() == record.id && fields.generation == record.generation;
        let key = fields.gossip_key;
        match is_about && self.is_signed(context, &key, record) {
            true => Origin::Untrusted,
            false => Origin::Forged,
        }
    }

    fn is_signed(&mut self, context: &Context<'_>, key: &[u8; 32], record: &RecordRef<'_>) -> bool {
        self.stats.verified += 1;
        let statement = record_statement(&context.options.cluster, record.body);
        let verify = || seal::verify(key, &statement, record.signature);
        let Some(signatures) = &self.signatures else {
            return verify();
        };
        let parts = [&key[..], &statement, record.signature];
        let verify = || verify().then_some(()).ok_or(());
        signatures.verify_once(&parts, verify).is_ok()
    }
}

// Waiting records.
impl Introductions {
    /// Accepts the waiting records whose introductions are known now, and asks for missing
    /// introductions on the connections on which their records arrived.
    pub(super) fn fetch(
        &mut self,
        context: &mut Context<'_>,
        local: &Local,
        connections: &mut Connections,
    ) {
        if self.parking.is_empty() {
            return;
        }
        self.parking.expire(context.now);
        let certificates = self.certificates(context);
        let idle = self.parking.idle();
        let known: Vec<_> = idle
            .filter(|tag| certificates.find(tag).is_some())
            .collect();
        for tag in known {
            self.release(context, local, connections, &tag);
        }
        self.parking.request_all(context, connections);
    }

    /// Accepts the records that have waited for this introduction.
    fn release(
        &mut self,
        context: &mut Context<'_>,
        local: &Local,
        connections: &mut Connections,
        tag: &IntroductionTag,
    ) {
        for Parked {
            entry, from, via, ..
        } in self.parking.release(tag)
        {
            let answer = self.receive_entry(context, local, from, via, entry);
            if let (Some(link), Some(Some(answer))) = (via, answer) {
                connections.answer_page(context, link, vec![answer]);
            }
        }
    }

    /// Sends the requested introductions that this node knows, each once.
    pub(super) fn answer(
        &self,
        context: &mut Context<'_>,
        local: &Local,
        link: LinkId,
        tags: &[IntroductionTag],
    ) {
        let own = local.introduction();
        let own = own.map(|own| (own.hash().tag(), own));
        let find = |tag: &IntroductionTag| match own {
            Some((own, introduction)) if own == *tag => Some(introduction.clone()),
            _ => Some(self.roster.find(tag)?.introduction().clone()),
        };
        let mut seen = BTreeSet::new();
        let tags = tags.iter().filter(|tag| seen.insert(**tag));
        let found = tags.filter_map(find).collect();
        let frame = |entries, last| Frame::Introductions { entries, last };
        for frame in paged(found, Introduction::encoded_len, frame) {
            context.send(link, frame);
        }
    }
}

fn set_key(context: &mut Context<'_>, introduced: &Introduced) {
    let own = context.options.certificate.map(|own| own.key);
    let key = Some(*introduced.key()).filter(|key| Some(*key) != own);
    context.swim.set_key(introduced.fields().id.as_str(), key);
}
