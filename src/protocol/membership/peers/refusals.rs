//! [`RefusalCounters`] counts refusals by reason, and stores the last one of each. There is no list
//! of all refusals, because any node can cause as many as it wants.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::admission::LinkRefusal;
use crate::membership::context::MembershipContext;
use crate::membership::output::{Event, MembershipOutput};
use phalanx_gossip::member::{Lifecycle, MemberId};
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

/// All refusals by this node or by others with the same code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusalStats {
    /// The code that these refusals have in common.
    pub code: RefusalCode,
    /// The number since the start.
    pub count: u64,
    /// The peer of the last one.
    pub last_peer: SocketAddr,
    /// The time of the last one.
    pub last_at: Timestamp,
    /// The correlation id of the last connection, if known.
    pub last_correlation: Option<CorrelationId>,
}

/// A connection that failed during the TLS handshake, as the driver reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedHandshake {
    /// The peer's address.
    pub peer: SocketAddr,
    /// Why the handshake has failed.
    pub code: RefusalCode,
    /// True if this node refused, false if the peer did.
    pub by_us: bool,
    /// The correlation id of the connection, if known.
    pub correlation: Option<CorrelationId>,
}

impl FailedHandshake {
    /// Converts a refusal from admission.
    ///
    /// A node joins through several contact points concurrently, so it can become a member, leave
    /// and exit while one of them is still dialing it back. That says nothing about its address,
    /// and is recorded as [`RefusalCode::Leaving`].
    pub(in crate::membership) fn new(
        context: &MembershipContext<'_>,
        refusal: &LinkRefusal,
    ) -> Self {
        let member = refusal
            .id
            .as_ref()
            .and_then(|id| context.swim.member(id.as_str()));
        let is_leaving = member.is_some_and(|member| {
            let record = member.record();
            Some(record.generation) == refusal.generation && record.lifecycle != Lifecycle::Active
        });
        Self {
            peer: refusal.peer,
            code: match refusal.code {
                RefusalCode::DialBackFailed if refusal.by_us && is_leaving => RefusalCode::Leaving,
                code => code,
            },
            by_us: refusal.by_us,
            correlation: refusal.correlation,
        }
    }

    /// Returns whether the refusal is a normal part of the protocol, so that it need not be
    /// reported. One node has closed a connection regularly, is leaving, or does not know the other
    /// yet, which then joins.
    const fn is_routine(&self) -> bool {
        matches!(
            self.code,
            RefusalCode::ConnectionClosed | RefusalCode::JoinFirst | RefusalCode::Leaving
        )
    }
}

/// Refusals by code.
#[derive(Debug, Default)]
pub(in crate::membership) struct RefusalCounters(BTreeMap<RefusalCode, RefusalStats>);

impl RefusalCounters {
    /// Counts a refusal. Unless it is routine, reports it with the output that `to_output` creates.
    pub(in crate::membership) fn record(
        &mut self,
        context: &mut MembershipContext<'_>,
        refused: FailedHandshake,
        id: Option<MemberId>,
        to_output: Option<fn(Event) -> MembershipOutput>,
    ) {
        let FailedHandshake {
            peer,
            code,
            by_us,
            correlation,
        } = refused;
        if let Some(to_output) = to_output.filter(|_| !refused.is_routine()) {
            context.emit(to_output(Event::refused(
                peer,
                id,
                code,
                by_us,
                correlation,
            )));
        }
        let fresh = RefusalStats {
            code,
            count: 0,
            last_peer: peer,
            last_at: context.now,
            last_correlation: correlation,
        };
        let refusal = self.0.entry(code).or_insert(fresh);
        *refusal = RefusalStats {
            count: refusal.count.saturating_add(1),
            ..fresh
        };
    }

    /// Returns one entry for each code that has occurred, in the order of the codes.
    pub(in crate::membership) fn list(&self) -> Vec<RefusalStats> {
        self.0.values().copied().collect()
    }
}
