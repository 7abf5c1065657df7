//! [`Joining`] finds the cluster of this node, and lets other nodes join (`docs/PROTOCOL.md`,
//! "Connections and joining").
//!
//! | module | owns |
//! |---|---|
//! | `contacts` | the rounds over the contact points, with the result of each address |
//! | `division` | contact points with the other security mode, so that only one of the two ends has TLS |
//! | `healing` | addresses that this node dials for ever, because they may be on the other side of a partition |
//! | `identity` | the cluster to which this node belongs, and the test whether a peer belongs to it too |
//! | `rehearsal` | the test whether a join would succeed, for `phalanx doctor` |
//! | `seeking` | joins through the addresses of missing members, which may belong to other clusters now |
//! | `contact` | joins of other nodes through this one |
//!
//! These parts take part in a join, in this order:
//!
//! ```text
//! joining node:   Contacts       chooses an address
//!                 Admission      dials it, and proves both ends
//!                 Connections    keeps the join while the view of the contact point arrives
//!                 Introductions  checks each record
//!                 Joining        sends JoinDone and this node's view
//!
//! contact point:  Admission      receives the request
//!                 Joining        decides whether the id is free
//!                 Admission      connects back to the joining node
//!                 Joining        sends keys and view, and after JoinDone adds the new member
//! ```

mod contact;
mod contacts;
mod division;
mod healing;
mod identity;
mod rehearsal;
mod seeking;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use super::Basis;
use super::connections::{Answers, Connections, Join, JoinStage, MESSAGE_LINKS_MAX, send_pages};
use super::context::Context;
use super::introductions::Introductions;
use super::local::Local;
use super::options::Options;
use super::output::{Event, Output};
use crate::admission::{AcceptedJoin, JoinOutcome, LinkId, Peer};
use phalanx_gossip::member::{Cluster, ContactPoint, Generation, MemberId, MemberState};
use phalanx_gossip::wire::correlation::CorrelationId;
use phalanx_gossip::wire::frame::{PageEntry, WireVerdict};
use phalanx_gossip::wire::hello::Purpose;
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::Timestamp;

pub(super) use contact::judge_joiner;
pub use healing::ADDRESS_BOOK_LEN_MAX;
pub use rehearsal::RehearsedJoin;

use contacts::{Contacts, Outcome, RoundEnd, canonical};
use division::Division;
use healing::{Healing, Lead};
use identity::{ClusterIdentity, Missed};
use rehearsal::Rehearsals;

/// The longest time in which nodes that start at the same time find each other.
const STARTING: Duration = Duration::from_secs(30);

/// Finds the cluster of this node, and lets other nodes join.
#[derive(Debug)]
pub struct Joining {
    pub(super) cluster: ClusterIdentity,
    contacts: Contacts,
    division: Division,
    healing: Healing,
    /// True if this node has joined its cluster, or has found that it is alone.
    has_found_cluster: bool,
    /// The running joins of this node, and the reason for each.
    under_way: BTreeMap<SocketAddr, Reason>,
    /// The live members at whose address a node of another cluster answers.
    taken: BTreeMap<SocketAddr, MemberId>,
    is_ready: bool,
    /// True if this node has known another member, in any of its generations.
    had_company: bool,
    /// When the node first found no other node.
    alone_since: Option<Timestamp>,
    /// The addresses at which this node joins again after it has raised its generation, because the
    /// nodes there required that.
    retry: Vec<SocketAddr>,
    /// The tests of joins, or `None` in a node that joins itself.
    rehearsals: Option<Rehearsals>,
}

/// The reason for a join at an address.
#[derive(Clone, Debug)]
enum Reason {
    /// It is the address of a contact point.
    Contact,
    /// It was the address of a contact point before.
    FormerContact,
    /// It is the address of a member, or the last address of a dead one.
    Missed(Missed),
}

impl Joining {
    pub(super) fn new(now: Timestamp, options: &Options, random: [u8; 8]) -> Self {
        Self {
            cluster: ClusterIdentity::new(options.cluster.clone(), random),
            contacts: Contacts::new(options.local.advertised, options.ready_apart),
            division: Division::default(),
            healing: Healing::new(now),
            has_found_cluster: false,
            under_way: BTreeMap::new(),
            taken: BTreeMap::new(),
            is_ready: false,
            had_company: false,
            alone_since: None,
            retry: Vec::new(),
            rehearsals: None,
        }
    }

    /// Returns whether the node has reported [`Event::Ready`].
    #[must_use]
    pub const fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Returns the cluster of this node.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        self.cluster.describe()
    }

    /// Returns when the next round over the contact points begins, and when this node next looks
    /// for members on the other side of a partition.
    pub(super) fn next_timeouts(&self) -> (Option<Timestamp>, Timestamp) {
        (self.contacts.next_timeout(), self.healing.next_timeout())
    }
}

// Rounds over the contact points.
impl Joining {
    /// Joins through these contact points from now on.
    pub(super) fn set_contacts(&mut self, context: &mut Context<'_>, contacts: &[ContactPoint]) {
        self.contacts.set(context.now, contacts);
        if contacts.is_empty() {
            self.has_found_cluster = true;
        }
    }

    /// Stops the rounds over the contact points.
    pub(super) fn stop(&mut self) {
        self.contacts.stop();
    }

    /// Takes all steps of the round over the contact points that are possible now.
    pub(super) fn advance(&mut self, context: &mut Context<'_>, local: &mut Local) {
        if !local.is_running() {
            return;
        }
        self.advance_rehearsals(context);
        if !self.contacts.is_running() {
            return;
        }
        for point in self.contacts.start_round(context.now) {
            self.look_up(context, &point);
        }
        for addr in self.contacts.next_dials(context.rng) {
            if context.is_taken(addr) {
                self.contacts.ended(addr, Outcome::Done);
            } else {
                self.join_contact(context, addr);
            }
        }
        if let Some(end) = self.contacts.finish_round(context.now, context.rng) {
            self.handle_round_end(context, local, end);
        }
    }

    /// Finds the addresses of a contact point. If it has a name, the driver must resolve it.
    fn look_up(&mut self, context: &mut Context<'_>, point: &ContactPoint) {
        match point.host.parse() {
            Ok(ip) => self.handle_resolved(context, point, &[SocketAddr::new(ip, point.port)]),
            Err(_) => context.emit(Output::Resolve(point.clone())),
        }
    }

    /// Takes the addresses of a contact point, for the running round and for healing.
    pub(super) fn handle_resolved(
        &mut self,
        context: &mut Context<'_>,
        point: &ContactPoint,
        addrs: &[SocketAddr],
    ) {
        let addrs: Vec<_> = addrs.iter().map(canonical).collect();
        for addr in &addrs {
            if let Some(reason) = self.under_way.get_mut(addr) {
                *reason = Reason::Contact;
            }
        }
        self.contacts.resolved(point, &addrs);
        match self.healing.handle_resolved(context, point, &addrs) {
            Some(Lead::Contact(addr)) => self.join_contact(context, addr),
            Some(Lead::Former(addr)) => self.join(context, addr, Reason::FormerContact),
            None => {}
        }
    }

    /// Takes the result of a join at one address.
    pub(super) fn handle_join_ended(
        &mut self,
        context: &mut Context<'_>,
        local: &mut Local,
        addr: SocketAddr,
        correlation: Option<CorrelationId>,
        outcome: JoinOutcome,
    ) {
        if self.is_rehearsing() {
            return self.handle_rehearsed(context, local, (addr, correlation), outcome);
        }
        let reason = match outcome {
            JoinOutcome::Retry { .. } => self.under_way.get(&addr).cloned(),
            _ => self.under_way.remove(&addr),
        };
        let is_contact = matches!(reason, Some(Reason::Contact));
        let outcome = match outcome {
            // `Rehearsed` cannot happen here.
            JoinOutcome::Joined | JoinOutcome::Rehearsed { .. } => Outcome::Done,
            JoinOutcome::OwnAddress => Outcome::Itself,
            JoinOutcome::Busy { code, after } => {
                let waits_for_id = code == Code::IdNotFreeYet;
                if is_contact && waits_for_id {
                    context.report(Event::JoinRefused {
                        addr,
                        code,
                        cause: None,
                        after: Some(after),
                        dialed_back: None,
                        correlation,
                    });
                }
                // The random part is large if many nodes may wait for a place. Only one node waits
                // for an id, so it is small there.
                let percent = if waits_for_id { 101..=105 } else { 100..=200 };
                Outcome::Busy(context.now + after * context.rng.random_range(percent) / 100)
            }
            JoinOutcome::Refused {
                code,
                cause,
                dialed_back,
                is_permanent,
            } => {
                // A node that has a cluster does not need a contact point that is leaving.
                let is_known = code == Code::Leaving || self.healing.refuses_again(addr);
                let is_divided = is_contact && self.division.handle_refusal(context, addr, code);
                if is_contact && !is_divided && !(self.had_company && is_known) {
                    context.report(Event::JoinRefused {
                        addr,
                        code,
                        cause,
                        after: None,
                        dialed_back,
                        correlation,
                    });
                }
                Outcome::Refused {
                    code,
                    for_good: is_permanent && !is_passing_date(context, code),
                    correlation,
                }
            }
            JoinOutcome::Retry { min } => {
                self.retry.push(addr);
                return self.raise_generation(context, local, min);
            }
            JoinOutcome::Unreachable { .. } => Outcome::Unreachable,
        };
        self.contacts.ended(addr, outcome);
    }

    /// Starts a generation of at least `min`, unless the node has one already.
    fn raise_generation(&mut self, context: &mut Context<'_>, local: &mut Local, min: Generation) {
        if !local.is_running() {
            return;
        }
        if local.generation() >= min {
            self.retry(context);
        } else {
            let generation = Generation::new(context.now.as_millis());
            local.begin(context, min.max(generation));
        }
    }

    /// Joins again at the addresses that required a higher generation.
    pub(super) fn retry(&mut self, context: &mut Context<'_>) {
        for addr in self.retry.drain(..) {
            context.admission.join(context.now, addr);
        }
    }

    fn handle_round_end(&mut self, context: &mut Context<'_>, local: &mut Local, end: RoundEnd) {
        let is_alone = context.swim.view().live_len() == 1;
        match end {
            RoundEnd::Joined => {
                self.contacts.stop();
                self.has_found_cluster = true;
            }
            RoundEnd::NobodyThere => {
                if is_alone && self.alone_since.is_none() {
                    self.alone_since = Some(context.now);
                    // If the node knew other members before, their deaths or goodbyes were reported
                    // already.
                    if !self.had_company {
                        context.report(Event::Alone);
                    }
                }
                self.has_found_cluster = true;
                self.division.handle_silence();
            }
            RoundEnd::OtherSide => self.has_found_cluster = true,
            RoundEnd::RefusedForGood {
                code,
                addr,
                by,
                correlation,
            } if !self.outlives_refusal(context.now, by) && !context.options.join_retry_refused => {
                self.contacts.stop();
                local.stop(context, code, Some(addr), correlation);
            }
            RoundEnd::Refused | RoundEnd::RefusedForGood { .. } => {}
        }
        if !is_alone {
            self.contacts.stop();
        }
    }

    /// Returns whether the node continues, although all `by` others refuse it for a permanent
    /// reason. A node that is ready continues, because the node that started later must end. But if
    /// several others started at the same time and all refuse it, this node ends. It was only the
    /// first one to find that it was alone.
    fn outlives_refusal(&self, now: Timestamp, by: usize) -> bool {
        let is_starting = self.alone_since.is_some_and(|since| now < since + STARTING);
        self.had_company || (self.is_ready && !(is_starting && by > 1))
    }

    /// Records that the node knows another member.
    pub(super) const fn handle_company(&mut self) {
        self.had_company = true;
        self.has_found_cluster = true;
    }

    /// Reports that this node is ready, if it has found its cluster and knows enough members.
    pub(super) fn report_ready(&mut self, context: &mut Context<'_>) {
        // Only reached members count, because others may be invented. If contact points have the
        // other security mode, the node is ready without further members.
        let has_members = context.swim.view().reached_len() >= context.options.ready_members
            || self.division.is_seen();
        if self.has_found_cluster && has_members && !self.is_ready {
            self.is_ready = true;
            context.report(Event::Ready);
        }
    }
}

// The end of a join.
impl Joining {
    /// Begins to receive the view of a contact point that has accepted this node.
    pub(super) fn handle_accepted(
        &mut self,
        context: &mut Context<'_>,
        basis: Basis<'_>,
        accepted: AcceptedJoin,
    ) {
        let Basis {
            connections,
            introductions,
            keys,
        } = basis;
        let AcceptedJoin {
            join: id,
            link,
            peer: contact,
            ring,
            lineage,
            named,
        } = accepted;
        let link = link.id();
        if let Err(code) = judge_listener(context, introductions, &contact, Purpose::Join) {
            return context.admission.refuse_listener(context.now, link, code);
        }
        let is_merger = self.cluster.is_merger(context.now, lineage);
        if is_merger && named != context.admission.lineage() {
            // The contact point must also know that two clusters merge, so the hello must name this
            // node's cluster.
            return context.admission.repeat_join(context.now, id);
        }
        self.cluster.take(context, lineage);
        let ours = keys.bring();
        keys.adopt(context, connections, &contact.id, &ring);
        let is_only_source =
            context.swim.view().live_len() == 1 && connections.joins().count() == 0;
        connections
            .joins()
            .for_each(|join| join.is_only_source = false);
        let join = Join {
            id,
            contact,
            lineage,
            ring: ours,
            answers: Answers::default(),
            stage: JoinStage::Receiving,
            is_only_source,
        };
        connections.open_join(link, join);
    }

    /// Tells contact points that this node has joined, if all records from their pages are checked.
    pub(super) fn finish(&mut self, context: &mut Context<'_>, basis: Basis<'_>) {
        let (connections, introductions) = (basis.connections, basis.introductions);
        let received = connections.received_joins();
        let judged = received.filter(|link| !introductions.parking.has_from(*link));
        for link in judged.collect::<Vec<_>>() {
            let Some(join) = connections.join(link) else {
                continue;
            };
            // The pages may have shown that the id of the contact point belongs to another key.
            match judge_listener(context, introductions, &join.contact, Purpose::Join) {
                Ok(()) => {
                    join.stage = JoinStage::Done;
                    let ring = std::mem::take(&mut join.ring);
                    let (lineage, contact) = (join.lineage, join.contact.addr);
                    self.cluster.meet(context, lineage, Some(contact));
                    context.admission.finish_join(context.now, join.id, ring);
                }
                Err(code) => {
                    connections.finish_join(link);
                    context.admission.refuse_listener(context.now, link, code);
                }
            }
        }
    }

    /// Sends this node's view to a contact point after the join.
    pub(super) fn send_view(
        &mut self,
        context: &mut Context<'_>,
        connections: &mut Connections,
        link: LinkId,
    ) {
        let Some(join) = connections.finish_join(link) else {
            return;
        };
        let mut entries = match join.is_only_source {
            true => {
                // The contact point knows its own view, and spreads it itself.
                context.swim.drop_old_news(context.now);
                context.swim.view().own_page()
            }
            false => context.swim.view().whole(),
        };
        entries.extend(join.answers.into_entries());
        entries.extend(tombstone(context, &join.contact.id));
        send_pages(context, link, entries);
        self.handle_company();
    }
}

/// Returns whether a refusal because of an expired certificate is temporary. That is the case if
/// this node's own certificate is still valid. Then the clocks differ, or the other node will soon
/// get a new certificate.
fn is_passing_date(context: &Context<'_>, code: Code) -> bool {
    let own = context.options.certificate;
    code == Code::CertificateExpired && own.is_some_and(|own| context.now <= own.not_after)
}

/// Decides whether to accept a peer that this node has dialled, before it sends any secret. The
/// peer's id must not belong to another key. If this node does not know the peer's generation as a
/// member, it must join through the peer first.
pub(super) fn judge_listener(
    context: &Context<'_>,
    introductions: &Introductions,
    peer: &Peer,
    purpose: Purpose,
) -> Result<(), Code> {
    let certificates = introductions.certificates(context);
    match purpose {
        _ if !certificates.may_have_its_id(peer) => Err(Code::MemberIdInUse),
        Purpose::Member | Purpose::Messages if !certificates.is_member(peer) => {
            Err(Code::JoinFirst)
        }
        _ => Ok(()),
    }
}

/// Decides whether to accept a peer that has dialled this node as a member. If the peer is dead in
/// this view, it may connect to refute that, but not for messages.
pub(super) fn judge_member(
    context: &Context<'_>,
    connections: &Connections,
    introductions: &Introductions,
    peer: &Peer,
    purpose: Purpose,
) -> Result<(), Code> {
    let is_member = introductions.certificates(context).is_member(peer);
    match purpose {
        _ if !is_member => Err(Code::JoinFirst),
        Purpose::Messages if !context.is_live(&peer.id) => Err(Code::JoinFirst),
        Purpose::Messages if connections.messages_len(&peer.id) >= MESSAGE_LINKS_MAX => {
            Err(Code::Busy)
        }
        _ => Ok(()),
    }
}

/// Returns the tombstone of a member, so that the member hears of its death and refutes it.
fn tombstone(context: &Context<'_>, id: &MemberId) -> Option<PageEntry> {
    let member = context.swim.member(id.as_str());
    let dead = member.filter(|member| member.state() == MemberState::Dead)?;
    Some(PageEntry {
        record: dead.encoded().to_vec(),
        verdict: Some(WireVerdict::Dead),
    })
}
