//! Dry runs, which let `phalanx doctor` test whether a join would succeed without actually joining.
//!
//! A node doing dry runs doesn't belong to any cluster, and other nodes can't join through it.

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

#[derive(Debug)]
pub(super) struct DryRuns {
    waiting: Vec<SocketAddr>,
    /// Caps the total number of retries, so that a contact point can't keep us busy forever.
    retries_left: usize,
    /// The node that authenticated at each dialed address.
    peers: BTreeMap<SocketAddr, PeerInfo>,
}

impl JoinCoordinator {
    /// Queues dry runs for these addresses, to start as soon as our identity is ready.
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

    /// Dials more addresses, up to the concurrency limit.
    pub(super) fn advance_dry_runs(&mut self, context: &mut MembershipContext<'_>) {
        while self.in_flight.len() < ATTEMPTS_MAX
            && let Some(dry_runs) = &mut self.dry_runs
            && let Some(addr) = dry_runs.waiting.pop()
        {
            self.in_flight.insert(addr, JoinReason::Contact);
            context.admission.dry_run(context.now, addr);
        }
    }

    /// Records which node answered at a contact point.
    pub(super) fn record_dry_run_peer(&mut self, peer: &PeerInfo) {
        if let Some(dry_runs) = &mut self.dry_runs {
            dry_runs.peers.insert(peer.addr, peer.clone());
        }
    }

    /// Reports a dry run's result, or retries it if the contact point asked for a higher
    /// generation.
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
