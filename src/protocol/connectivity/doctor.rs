//! Checks that all members can reach and trust each other by having every pair connect.
//!
//! ```text
//! requester A          every member X                    every other member Y
//!   |--- CheckPeers ----->|                                   |
//!   |                     |==== TLS, hello, proof, Bye ======>|   neither end keeps anything
//!   |<-- PeerChecks ------|   the result of X's dial to each Y
//! ```
//!
//! The requester dials the other members too. Since both sides verify each other, each connection
//! tests trust in both directions.
//!
//! An operator can instead ask every member whether it would trust a certificate chain.
//!
//! Only members may request a check, and each member may have only one check in flight. A node
//! serves up to [`INBOUND_CHECKS_MAX`] checks concurrently, and every check has a deadline.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use super::poll::{Poll, PollReply, send_reply};
use super::report::{matrix, verdicts};
use crate::context::MembershipContext;
use crate::interface::{LinkId, MembershipOutput};
use crate::links::LinkOwner;
use crate::requests::{ReplyTo, RequestId, RequestOwner};
use crate::wire::frame::{PEER_CHECKS_MAX, PeerCheck, PeerCheckFailure, Request};
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_gossip::member::MemberId;

/// Maximum number of concurrent connectivity checks that this node runs on behalf of members.
const INBOUND_CHECKS_MAX: usize = 4;
/// Maximum number of concurrent dials per check. This is kept low because every member is dialing
/// at the same time, and many may share a machine.
const DIALS_MAX: usize = 4;
/// How long a member may spend dialing its peers.
const INBOUND_CHECK_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the requester waits for replies.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Error returned when a connectivity check can't be started.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectivityCheckError {
    /// Another check is already running.
    #[error("another connectivity check is running; try again once it finishes")]
    Busy,
    /// The node is still starting, or is leaving or stopped.
    #[error("the node has not yet joined a cluster or has already left")]
    NotRunning,
    /// The cluster is too large for every pair of members to connect.
    #[error("connectivity checks support at most {max} members, but the cluster has {count}")]
    TooMany {
        /// The number of live members.
        count: usize,
        /// The maximum supported number of members.
        max: usize,
    },
}

phalanx_common::debug_as_text! { ConnectivityCheckError; }

/// Tracks both our own checks and those we run on behalf of other members.
#[derive(Debug, Default)]
pub(crate) struct ConnectivityCheck {
    /// The last id assigned to a dial.
    last_id: u64,
    outbound: Option<OutboundConnectivityCheck>,
    inbound: BTreeMap<MemberId, InboundConnectivityCheck>,
}

/// A check requested by this node.
#[derive(Debug)]
struct OutboundConnectivityCheck {
    /// Whether this checks a certificate chain rather than connectivity.
    has_chain: bool,
    poll: Poll,
}

/// Our share of a check, whether it was requested by another member or by this node.
#[derive(Debug)]
struct InboundConnectivityCheck {
    /// `None` if we requested the check ourselves.
    reply_to: Option<ReplyTo>,
    todo: VecDeque<(MemberId, SocketAddr)>,
    in_flight: BTreeMap<u64, MemberId>,
    results: Vec<PeerCheck>,
    deadline: Timestamp,
}

// Outbound checks.
impl ConnectivityCheck {
    /// Starts a check across all live members.
    pub(crate) fn start(
        &mut self,
        context: &mut MembershipContext,
        chain: Option<Vec<Vec<u8>>>,
    ) -> Result<(), ConnectivityCheckError> {
        let others = live_others(context);
        let count = others.len() + 1;
        if count > PEER_CHECKS_MAX {
            let max = PEER_CHECKS_MAX;
            return Err(ConnectivityCheckError::TooMany { count, max });
        }
        if self.outbound.is_some() {
            return Err(ConnectivityCheckError::Busy);
        }
        if chain.is_none() {
            self.serve(context, &context.options.local.id, None);
        }
        let others = others.into_iter().map(|(id, _)| id).collect();
        let has_chain = chain.is_some();
        let body = chain.map_or(Request::CheckPeers, Request::VerifyChain);
        let owner = RequestOwner::Connectivity;
        let poll = Poll::start(context, owner, &body, others, CHECK_TIMEOUT);
        self.outbound = Some(OutboundConnectivityCheck { has_chain, poll });
        Ok(())
    }

    /// Records a member's reply, or its failure to reply.
    pub(crate) fn handle_outcome(
        &mut self,
        request: RequestId,
        outcome: Result<PollReply, RefusalCode>,
    ) {
        if let Some(outbound) = &mut self.outbound {
            outbound.poll.record(request, outcome);
        }
    }

    /// Reports the result once all requests and our own dials have finished.
    fn finish(&mut self, context: &mut MembershipContext) {
        let own = &context.options.local.id;
        let is_dialing = self.inbound.contains_key(own);
        let Some(outbound) = self
            .outbound
            .take_if(|it| it.poll.is_finished() && !is_dialing)
        else {
            return;
        };
        let reports = if outbound.has_chain {
            verdicts(own, outbound.poll)
        } else {
            matrix(&outbound.poll.replies)
        };
        context.emit(MembershipOutput::ConnectivityChecked(reports));
    }
}

// Inbound checks.
impl ConnectivityCheck {
    /// Handles a member's request to dial all of our peers.
    pub(crate) fn handle_check_peers(
        &mut self,
        context: &mut MembershipContext,
        reply_to: ReplyTo,
        from: &MemberId,
    ) {
        // The member may have resent its request on another connection.
        if let Some(running) = self
            .inbound
            .get_mut(from)
            .and_then(|it| it.reply_to.as_mut())
            && running.id == reply_to.id
        {
            *running = reply_to;
            return;
        }
        if self.inbound.contains_key(from) || self.inbound.len() >= INBOUND_CHECKS_MAX {
            let fault = PeerCheckFailure::new(
                RefusalCode::Busy,
                "the member is already running a connectivity check",
            );
            return send_reply(context, reply_to, Err(fault));
        }
        self.serve(context, from, Some(reply_to));
    }

    fn serve(
        &mut self,
        context: &MembershipContext,
        requester: &MemberId,
        reply_to: Option<ReplyTo>,
    ) {
        let mut todo = live_others(context);
        todo.truncate(PEER_CHECKS_MAX);
        // Start with our successor so that members don't all dial the same peer at the same time.
        let own = &context.options.local.id;
        let behind = todo.partition_point(|(id, _)| id < own);
        todo.rotate_left(behind);
        let inbound = InboundConnectivityCheck {
            reply_to,
            todo: todo.into(),
            in_flight: BTreeMap::new(),
            results: Vec::new(),
            deadline: context.now + INBOUND_CHECK_TIMEOUT,
        };
        self.inbound.insert(requester.clone(), inbound);
    }

    /// Cancels any checks that were requested over a closed connection.
    pub(crate) fn handle_closed(&mut self, link: LinkId) {
        self.inbound
            .retain(|_, inbound| inbound.reply_to.is_none_or(|to| to.link != link));
    }

    /// Records the result of one dial.
    pub(crate) fn handle_checked(&mut self, check: u64, failure: Option<PeerCheckFailure>) {
        for inbound in self.inbound.values_mut() {
            if let Some(id) = inbound.in_flight.remove(&check) {
                let id = id.to_string();
                inbound.results.push(PeerCheck { id, failure });
                return;
            }
        }
    }
}

// Progress.
impl ConnectivityCheck {
    /// Starts more dials as slots free up, and delivers the results of finished checks.
    pub(crate) fn advance(&mut self, context: &mut MembershipContext) {
        if self.inbound.is_empty() && self.outbound.is_none() {
            return;
        }
        let requesters: Vec<MemberId> = self.inbound.keys().cloned().collect();
        for requester in requesters {
            self.advance_for(context, &requester);
        }
        self.finish(context);
    }

    fn advance_for(&mut self, context: &mut MembershipContext, requester: &MemberId) {
        let Some(inbound) = self.inbound.get_mut(requester) else {
            return;
        };
        let now = context.now;
        while inbound.in_flight.len() < DIALS_MAX && now < inbound.deadline {
            let Some((id, addr)) = inbound.todo.pop_front() else {
                break;
            };
            self.last_id += 1;
            let owner = LinkOwner::Check {
                check: self.last_id,
                id: id.clone(),
            };
            context.links_mut().dial(addr, owner);
            inbound.in_flight.insert(self.last_id, id);
        }
        let is_done = inbound.todo.is_empty() && inbound.in_flight.is_empty();
        if now < inbound.deadline && !is_done {
            return;
        }
        let inbound = self
            .inbound
            .remove(requester)
            .expect("the check was found above");
        let to = inbound.reply_to;
        let results = inbound.finish();
        if let Some(reply_to) = to {
            send_reply(context, reply_to, Ok(results));
        } else if let Some(outbound) = &mut self.outbound {
            outbound.poll.replies.insert(requester.clone(), Ok(results));
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.inbound.values().map(|inbound| inbound.deadline).min()
    }
}

impl InboundConnectivityCheck {
    /// Returns the results, counting any member we didn't get to in time as a failure.
    fn finish(self) -> Vec<PeerCheck> {
        let late = |id: MemberId, code| PeerCheck {
            id: id.to_string(),
            failure: Some(PeerCheckFailure::new(code, "the check ran out of time")),
        };
        let mut results = self.results;
        let in_flight = self.in_flight.into_values();
        results.extend(in_flight.map(|id| late(id, RefusalCode::HandshakeTimeout)));
        let todo = self.todo.into_iter();
        results.extend(todo.map(|(id, _)| late(id, RefusalCode::Busy)));
        results
    }
}

/// Returns the other live members, sorted by id to keep the results in a stable order.
fn live_others(context: &MembershipContext) -> Vec<(MemberId, SocketAddr)> {
    let members = context.swim.members();
    let live = members.filter(|member| member.state().is_live());
    let mut others: Vec<_> = live
        .map(|member| (member.id().clone(), member.record().addr))
        .collect();
    others.sort_unstable();
    others
}
