//! Joins through the last addresses of members. This happens after a death or a partition, and if a
//! member no longer knows this node. If the address belongs to another cluster now, this node does
//! not join there ([`ClusterOriginTracker`](super::origin::ClusterOriginTracker)).

use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use super::origin::{ClusterMatch, LostMember};
use super::partition_healing::{BACKOFF_MAX, TLS_MISMATCH_BACKOFF_MAX};
use super::{JoinCoordinator, JoinReason};
use crate::admission::{JoinOutcome, PeerInfo};
use crate::membership::context::MembershipContext;
use crate::membership::identities::IdentityVerifier;
use crate::membership::local_member::LocalNode;
use crate::membership::output::{Event, MembershipOutput};
use crate::membership::peers::{FailedHandshake, PeerTable};
use phalanx_gossip::member::{ClusterOrigin, MemberId, MemberRecord};
use phalanx_gossip::wire::refusal::RefusalCode;

// Beginning a join.
impl JoinCoordinator {
    /// Joins at the address of a contact point, no matter to which cluster it belongs.
    pub(in crate::membership) fn join_contact(
        &mut self,
        context: &mut MembershipContext<'_>,
        addr: SocketAddr,
    ) {
        self.in_flight.insert(addr, JoinReason::Contact);
        context.admission.join(context.now, addr);
    }

    /// Joins at an address for another reason, unless a join there already runs.
    pub(super) fn join(
        &mut self,
        context: &mut MembershipContext<'_>,
        addr: SocketAddr,
        reason: JoinReason,
    ) {
        if let Entry::Vacant(free) = self.in_flight.entry(addr) {
            free.insert(reason);
            context.admission.join(context.now, addr);
        }
    }

    /// Joins at the address of a missing member. If it was the address of a contact point, the name
    /// is resolved again, because it may still have this address.
    fn join_lost_member(
        &mut self,
        context: &mut MembershipContext<'_>,
        addr: SocketAddr,
        lost: LostMember,
    ) {
        self.join(context, addr, JoinReason::LostMember(lost));
        if let Some(point) = self.healer.contact_at(addr).cloned() {
            self.resolve(context, &point);
        }
    }
}

// Redialing lost members.
impl JoinCoordinator {
    /// Tries addresses that may be on the other side of a partition, if that is due.
    pub(in crate::membership) fn heal(
        &mut self,
        context: &mut MembershipContext<'_>,
        local: &LocalNode,
    ) {
        if !local.is_running() {
            return;
        }
        let now = context.now;
        let early = self.healer.choose_early(now);
        let is_early = !early.is_empty();
        for (addr, lost) in early {
            self.join_lost_member(context, addr, lost);
        }
        let is_due = self.healer.is_due(now, context.rng);
        if is_due && let Some((addr, lost)) = self.healer.choose_dead(now) {
            self.join_lost_member(context, addr, lost);
        }
        if !(is_due || is_early) {
            return;
        }
        // While the node is alone, the rounds already resolve and dial its contact points.
        if self.bootstrap.is_running() {
            return;
        }
        if let Some(point) = self.healer.choose_contact(context) {
            self.resolve(context, &point);
        }
        // This finds new addresses of another contact point for the next attempt.
        let points = self.bootstrap.points();
        if !points.is_empty() {
            let point = points[context.rng.random_range(0..points.len())].clone();
            self.resolve(context, &point);
        }
    }

    /// Stores the address of a member that has died, to redial it there.
    pub(in crate::membership) fn handle_dead(
        &mut self,
        context: &mut MembershipContext<'_>,
        identities: &IdentityVerifier,
        record: &MemberRecord,
    ) {
        if self.reused_addresses.remove(&record.addr).is_some() {
            return;
        }
        let now = context.now;
        let live = context.swim.view().live_len();
        let lost = lost_member(context, identities, record);
        let book = self.healer.address_book();
        book.insert(now, lost, record.addr, live, context.rng);
    }

    /// Joins at the address of a member that does not know this node. The member may have started
    /// again, a partition may have ended, or another node may have the address.
    pub(in crate::membership) fn rejoin(
        &mut self,
        context: &mut MembershipContext<'_>,
        identities: &IdentityVerifier,
        id: &MemberId,
        addr: SocketAddr,
    ) {
        let member = context.swim.member(id.as_str());
        if let Some(member) = member.filter(|_| !self.reused_addresses.contains_key(&addr)) {
            let lost = lost_member(context, identities, member.record());
            self.join_lost_member(context, addr, lost);
        }
    }

    /// Returns whether to join through a peer that has responded. If its address is only the last
    /// one of a member, the peer must belong to this node's cluster.
    pub(in crate::membership) fn should_join(
        &mut self,
        context: &mut MembershipContext<'_>,
        table: &mut PeerTable,
        identities: &IdentityVerifier,
        peer: &PeerInfo,
    ) -> bool {
        let lost = match self.in_flight.get(&peer.addr) {
            Some(JoinReason::Contact) => {
                self.bootstrap.record_response(peer.addr);
                self.record_dry_run_peer(peer);
                return true;
            }
            Some(JoinReason::PreviousContact) | None => None,
            Some(JoinReason::LostMember(lost)) => Some(lost.clone()),
        };
        let certificates = identities.certificates(context);
        let cluster_match = self
            .cluster
            .classify_peer(&certificates, peer, lost.as_ref());
        if let (ClusterMatch::Other(_) | ClusterMatch::Unknown, Some(lost)) = (cluster_match, &lost)
        {
            // If the member is alive in this view, it must become suspect, no matter which node
            // responds at its address.
            table.mark_address_reused(lost.id.clone());
        }
        if let ClusterMatch::Other(origin) = cluster_match {
            self.handle_address_reused(context, peer.addr, Some(origin));
        }
        cluster_match == ClusterMatch::Same
    }

    /// Returns whether a refusal needs no report. Either another cluster has refused this node at
    /// the address of a member, or the address has refused it before.
    fn is_known_refusal(
        &mut self,
        context: &mut MembershipContext<'_>,
        refused: &FailedHandshake,
    ) -> bool {
        let addr = refused.peer;
        let reason = self.in_flight.get(&addr);
        let is_contact = matches!(reason, Some(JoinReason::Contact));
        let is_tls_mismatch = is_contact
            && refused.code == RefusalCode::SecurityMismatch
            && self.tls_mode_split.is_detected();
        match refused.code {
            // The other node may soon have the same TLS mode.
            _ if is_tls_mismatch => {
                !self
                    .healer
                    .back_off(context.now, addr, TLS_MISMATCH_BACKOFF_MAX)
            }
            // A node without a cluster needs its contact points, so it reports every problem with
            // them.
            _ if is_contact && !self.has_known_peer => false,
            RefusalCode::ClusterIdMismatch | RefusalCode::ClusterNameMismatch if !is_contact => {
                self.handle_address_reused(context, addr, None)
            }
            // The address may belong to a node of another cluster with the same id as this node.
            RefusalCode::MemberIdInUse if reason.is_some() && !is_contact && !refused.by_us => {
                self.handle_address_reused(context, addr, None)
            }
            code if reason.is_some() && code.is_permanent() => {
                !self.healer.back_off(context.now, addr, BACKOFF_MAX)
            }
            _ => false,
        }
    }

    /// Returns the output for a refusal. There is none if the refusal is known already. If
    /// [`Event::JoinRefused`] follows, the output is only for the log.
    pub(in crate::membership) fn refusal_output(
        &mut self,
        context: &mut MembershipContext<'_>,
        refused: &FailedHandshake,
    ) -> Option<fn(Event) -> MembershipOutput> {
        let is_contact = matches!(self.in_flight.get(&refused.peer), Some(JoinReason::Contact));
        let outcome = JoinOutcome::from_code(refused.code, Duration::ZERO);
        let is_reported_as_join = is_contact && matches!(outcome, JoinOutcome::Refused { .. });
        let to_output = if is_reported_as_join {
            MembershipOutput::SuppressedEvent
        } else {
            MembershipOutput::Event
        };
        (!self.is_known_refusal(context, refused)).then_some(to_output)
    }

    /// Forgets the address of a member, because another cluster has it. Returns whether it was the
    /// address of a member.
    fn handle_address_reused(
        &mut self,
        context: &mut MembershipContext<'_>,
        addr: SocketAddr,
        by: Option<ClusterOrigin>,
    ) -> bool {
        if self.reused_addresses.contains_key(&addr) {
            return true;
        }
        let dead = self.healer.address_book().remove_addr(addr);
        let live = context
            .live()
            .find(|member| member.record().addr == addr)
            .map(|member| member.id().clone());
        if let Some(member) = &live {
            self.reused_addresses.insert(addr, member.clone());
        }
        let Some(member) = dead.or(live) else {
            return false;
        };
        context.report(Event::address_taken(addr, member, by));
        true
    }

    /// Stops redialing a member that is back or has left.
    pub(in crate::membership) fn handle_found(&mut self, record: &MemberRecord) {
        self.healer.address_book().remove(&record.id, record.addr);
        self.healer.clear_backoff(Some(record.addr));
        self.reused_addresses
            .retain(|addr, id| *id != record.id && *addr != record.addr);
    }

    /// Stops redialing a member that an operator has forgotten.
    pub(in crate::membership) fn forget(&mut self, id: &MemberId) {
        let Self {
            cluster: _,
            bootstrap: _,
            has_replaced_contacts: _,
            tls_mode_split: _,
            healer,
            in_flight: _,
            accepted: _,
            reused_addresses,
            readiness: _,
            awaits_contact: _,
            address_status: _,
            is_address_accepted: _,
            has_known_peer: _,
            alone_since: _,
            retry: _,
            dry_runs: _,
        } = self;
        healer.address_book().forget(id);
        reused_addresses.retain(|_, other| other != id);
    }

    /// Tries all addresses again that have refused this node, because its truststore has changed.
    pub(in crate::membership) fn reload_tls(&mut self) {
        self.healer.clear_backoff(None);
    }

    /// Dials the contact points again if no other member is left.
    pub(in crate::membership) fn resume_if_alone(
        &mut self,
        context: &MembershipContext<'_>,
        local: &LocalNode,
    ) {
        let is_alone = local.is_running() && context.swim.view().live_len() == 1;
        if is_alone {
            self.bootstrap.resume(context.now);
        }
    }
}

/// Returns the data by which this node recognizes a member at its last address.
fn lost_member(
    context: &MembershipContext<'_>,
    identities: &IdentityVerifier,
    record: &MemberRecord,
) -> LostMember {
    let certificates = identities.certificates(context);
    let verified = record
        .identity
        .and_then(|digest| certificates.find(&digest));
    LostMember {
        id: record.id.clone(),
        key: verified.map(|verified| *verified.key()),
    }
}
