//! Dry-run joins. With them, `phalanx doctor` finds out whether joins would succeed, without
//! joining. A node that does dry runs belongs to no cluster, and no other node can join through it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::{JoinCoordinator, JoinReason};
use crate::admission::{ATTEMPTS_MAX, JoinOutcome, PeerInfo, RETRIES_MAX};
use crate::membership::context::MembershipContext;
use crate::membership::local_member::LocalNode;
use crate::membership::output::{DryRunOutcome, MembershipOutput};
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::refusal::RefusalCode;

/// The dry runs of a node that does not join.
#[derive(Debug)]
pub(super) struct DryRuns {
    waiting: Vec<SocketAddr>,
    /// The number of attempts that are left, so that no contact point can keep this node busy
    /// forever.
    retries_left: usize,
    /// The nodes that have authenticated, by the dialed address.
    peers: BTreeMap<SocketAddr, PeerInfo>,
}

impl JoinCoordinator {
    /// Starts dry runs through these addresses as soon as this node can authenticate.
    pub(in crate::membership) fn dry_run(&mut self, addrs: Vec<SocketAddr>) {
        self.dry_runs = Some(DryRuns {
            retries_left: addrs.len() * usize::from(RETRIES_MAX),
            waiting: addrs,
            peers: BTreeMap::new(),
        });
    }

    pub(in crate::membership) const fn is_dry_run(&self) -> bool {
        self.dry_runs.is_some()
    }

    /// Dials further addresses, up to the limit for simultaneous attempts.
    pub(super) fn advance_dry_runs(&mut self, context: &mut MembershipContext<'_>) {
        while self.in_flight.len() < ATTEMPTS_MAX
            && let Some(dry_runs) = &mut self.dry_runs
            && let Some(addr) = dry_runs.waiting.pop()
        {
            self.in_flight.insert(addr, JoinReason::Contact);
            context.admission.dry_run(context.now, addr);
        }
    }

    /// Records the node that has responded at a contact point.
    pub(super) fn record_dry_run_peer(&mut self, peer: &PeerInfo) {
        if let Some(dry_runs) = &mut self.dry_runs {
            dry_runs.peers.insert(peer.addr, peer.clone());
        }
    }

    /// Reports the result of a dry run. If the contact point requires a higher generation, starts
    /// the dry run again instead.
    pub(super) fn handle_dry_run_ended(
        &mut self,
        context: &mut MembershipContext<'_>,
        local: &mut LocalNode,
        addr: SocketAddr,
        correlation: Option<CorrelationId>,
        outcome: JoinOutcome,
    ) {
        self.in_flight.remove(&addr);
        let Some(dry_runs) = &mut self.dry_runs else {
            return;
        };
        let peer = dry_runs.peers.remove(&addr);
        let outcome = match outcome {
            JoinOutcome::Retry { min } if dry_runs.retries_left > 0 => {
                dry_runs.retries_left -= 1;
                dry_runs.waiting.push(addr);
                return self.raise_generation(context, local, min);
            }
            JoinOutcome::Retry { .. } => {
                JoinOutcome::from_code(RefusalCode::TooManyRetries, Duration::ZERO)
            }
            outcome => outcome,
        };
        context.emit(MembershipOutput::DryRunFinished(DryRunOutcome {
            addr,
            peer,
            outcome,
            correlation,
        }));
    }
}
