//! Dials joiners back to confirm that they are reachable at their advertised address.

use std::net::SocketAddr;

use super::{
    DIAL_BACKS_MAX, JoinAcceptor, JoinRefusal, PendingJoin, PendingJoinStage, dial_back_target,
    dry_run_result,
};
use crate::admission::action::{AdmissionAction, PeerInfo};
use crate::admission::context::AdmissionContext;
use crate::admission::handshake::LinkHandshake;
use crate::admission::link::{LinkClosure, LinkId, LinkOwner};
use crate::admission::link_table::LinkTable;
use crate::admission::local_identity::LocalIdentity;
use crate::admission::options::DialBackPolicy;
use phalanx_gossip::wire::hello::JoinId;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

impl JoinAcceptor {
    /// Queues a dial-back to a joiner's advertised address, or skips it if dial-backs are disabled.
    pub(super) fn check_address(
        &mut self,
        context: &mut AdmissionContext<'_>,
        links: &mut LinkTable,
        join: JoinId,
    ) {
        let addr = self.pending[&join].record.addr;
        let options = context.local.options();
        let cause = match options.dial_back {
            _ if addr == options.advertised => RefusalCode::OwnAddress,
            DialBackPolicy::Off => return self.admit(context, links, join),
            // The address could belong to a third party, so don't let a joiner use us to flood it.
            DialBackPolicy::Any if !self.try_reserve_dial(context.now, join, addr) => {
                RefusalCode::Unreachable
            }
            DialBackPolicy::Any => {
                self.set_stage(join, PendingJoinStage::Queued);
                self.queue.push_back(join);
                return self.dial_back(context, links);
            }
        };
        let refusal = JoinRefusal::dial_back_failed(cause, addr);
        self.refuse(context, links, join, refusal);
    }

    /// Counts one dial against the rate limit for this joiner and address. Returns `false` if the
    /// limit has been reached.
    pub(super) fn try_reserve_dial(
        &mut self,
        now: Timestamp,
        join: JoinId,
        addr: SocketAddr,
    ) -> bool {
        let joiner = &self.pending[&join].peer;
        self.dial_limit
            .try_acquire(now, dial_back_target(joiner, addr))
    }

    /// Starts queued dial-backs, up to [`DIAL_BACKS_MAX`] at a time.
    pub(super) fn dial_back(&mut self, context: &mut AdmissionContext<'_>, links: &mut LinkTable) {
        while let Some(join) = self.next_to_dial_back() {
            let addr = self.pending[&join].record.addr;
            let link = links.dial(context, addr, LinkOwner::DialBack(join));
            self.set_stage(join, PendingJoinStage::DialingBack(link));
        }
    }

    /// Dequeues the first joiner whose source address has no dial-back in flight.
    pub(super) fn next_to_dial_back(&mut self) -> Option<JoinId> {
        let is_dialed =
            |pending: &&PendingJoin| matches!(pending.stage, PendingJoinStage::DialingBack(_));
        let dialed: Vec<_> = self
            .pending
            .values()
            .filter(is_dialed)
            .map(|pending| pending.peer.addr.ip())
            .collect();
        let is_free = |join| !dialed.contains(&self.pending[join].peer.addr.ip());
        let next = self.queue.iter().position(is_free)?;
        if dialed.len() < DIAL_BACKS_MAX {
            self.queue.remove(next)
        } else {
            None
        }
    }

    /// Returns the nonce from the joiner's first hello, which a plaintext dial-back must echo.
    /// Returns `None` with TLS.
    pub(in crate::admission) fn joiner_nonce(
        &self,
        local: &LocalIdentity,
        links: &LinkTable,
        join: JoinId,
    ) -> Option<[u8; 32]> {
        let link = self.link(join).filter(|_| !local.options().tls)?;
        Some(links.handshake(link)?.theirs()?.nonce)
    }

    /// Checks that the node that answered a dial-back is the joiner itself, and admits it if so.
    pub(in crate::admission) fn handle_dial_back(
        &mut self,
        context: &mut AdmissionContext<'_>,
        links: &mut LinkTable,
        link: LinkId,
        join: JoinId,
        found: &PeerInfo,
        echo: Option<[u8; 32]>,
    ) -> Result<(), RefusalCode> {
        let pending = self.pending.get(&join).ok_or(RefusalCode::NotPending)?;
        // A dial-back can outlive its join, and joiners choose their own join ids. A later join
        // could reuse the id with a different address, and this connection would prove nothing
        // about that address.
        if pending.stage != PendingJoinStage::DialingBack(link) {
            return Err(RefusalCode::NotPending);
        }
        let first = links.handshake(pending.link.id());
        let ours = first
            .and_then(LinkHandshake::ours)
            .ok_or(RefusalCode::NotPending)?;
        let joiner = &pending.peer;
        let is_joiner = found.id == joiner.id
            && found.generation == joiner.generation
            && found.identity == joiner.identity
            && (context.local.options().tls || echo == Some(ours.nonce));
        if !is_joiner {
            return Err(RefusalCode::WrongMember);
        }
        self.dial_limit
            .reset(&dial_back_target(joiner, pending.record.addr));
        links.send_ready(context, link);
        self.admit(context, links, join);
        // The connection has served its purpose now that we know each side can reach the other.
        links.close(context, link, LinkClosure::Bye(RefusalCode::Unreachable));
        Ok(())
    }

    /// Refuses the joiner if its dial-back closed before succeeding, then starts the next queued
    /// dial-back.
    pub(in crate::admission) fn handle_dial_back_closed(
        &mut self,
        context: &mut AdmissionContext<'_>,
        links: &mut LinkTable,
        link: LinkId,
        join: JoinId,
        cause: RefusalCode,
    ) {
        if self.stage(join) == Some(PendingJoinStage::DialingBack(link)) {
            let pending = &self.pending[&join];
            if pending.has_reached_running_node(Some(cause)) {
                // Reset the rate limit, or a few dry runs could stop the real node from rejoining
                // after a restart.
                self.dial_limit
                    .reset(&dial_back_target(&pending.peer, pending.record.addr));
            }
            let refusal = match cause {
                // The joiner is already leaving.
                RefusalCode::Leaving => JoinRefusal::new(cause),
                _ => JoinRefusal::dial_back_failed(cause, pending.record.addr),
            };
            self.refuse(context, links, join, refusal);
        }
        self.dial_back(context, links);
    }

    /// Asks `Membership` for the view to send or, in a dry run, reports success to the joiner.
    pub(super) fn admit(
        &mut self,
        context: &mut AdmissionContext<'_>,
        links: &mut LinkTable,
        join: JoinId,
    ) {
        self.set_stage(join, PendingJoinStage::AddressValidated);
        let pending = &self.pending[&join];
        let link = pending.link;
        if pending.is_dry_run {
            self.remove(join);
            let reply = dry_run_result(context.now, join, None, None, None);
            context.send_secret(link, reply);
            links.close(context, link.id(), LinkClosure::Bye(RefusalCode::JoinFirst));
        } else {
            let peer = pending.peer.clone();
            let record = pending.record.clone();
            let action = AdmissionAction::Accept { join, peer, record };
            context.actions.push_back(action);
        }
    }
}

impl PendingJoin {
    /// Returns whether a dry run's dial-back was answered by a node that knew nothing about the dry
    /// run. This is expected when `phalanx doctor` is run alongside a live node.
    pub(super) fn has_reached_running_node(&self, cause: Option<RefusalCode>) -> bool {
        self.is_dry_run && cause == Some(RefusalCode::NotPending)
    }
}
