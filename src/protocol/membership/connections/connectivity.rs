//! [`ConnectivityCheck`] makes all members connect to each other, to test whether they reach and
//! trust each other.
//!
//! ```text
//! requester A          every member X                    every other member Y
//!   |--- CheckPeers ----->|                                   |
//!   |                     |==== TLS, hello, proof, Bye ======>|   neither end keeps anything
//!   |<-- PeerCheckReport -|   the result of X's dial to each Y
//! ```
//!
//! A dials the others too. Each connection tests both directions, because both ends verify each
//! other.
//!
//! With `VerifyChain`, A asks the members in the same way whether they would accept other
//! certificates of A. This is for operators, and A also does it before it presents a new
//! certificate.
//!
//! Only members may send requests, and only one at a time. A node runs checks for up to
//! [`INBOUND_CHECKS_MAX`] members concurrently, and verifies certificates for up to
//! [`CHAIN_VERIFICATIONS_MAX`]. Every check has a deadline.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use super::{ConnectionWork, PeerConnections};
use crate::admission::{LinkId, VerifiedIdentity};
use crate::membership::context::MembershipContext;
use crate::membership::identities::ChainVerdict;
use crate::membership::output::{
    ChainToVerify, ChainVerificationId, MembershipOutput, PeerCheckReport,
};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::frame::{Frame, PEER_CHECKS_MAX, PeerCheck, PeerCheckFailure};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

/// The maximum number of members for which this node does connectivity checks concurrently.
pub(in crate::membership) const INBOUND_CHECKS_MAX: usize = 4;
/// The maximum number of members for which this node verifies certificates concurrently. The limit
/// is high, because all members may get new certificates concurrently.
const CHAIN_VERIFICATIONS_MAX: usize = 128;
/// The maximum number of concurrent dials for one connectivity check. The limit is low, because all
/// members dial concurrently, and many of them may be on one machine.
const DIALS_MAX: usize = 4;
/// The time that a member has to connect to all others.
const INBOUND_CHECK_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for all replies.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout for replies about the next certificate of this node. It is short, because a caller
/// waits for the first replies.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason why a connectivity check cannot start.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectivityCheckError {
    /// Another check is running.
    #[error("another connectivity check is running. Try again when it is over")]
    Busy,
    /// The node is starting or has stopped.
    #[error("the node has not joined a cluster, or has left it")]
    NotRunning,
    /// There are too many members for all of them to dial each other.
    #[error("{count} members are too many for a connectivity check. It supports at most {max}")]
    TooMany {
        /// The number of members.
        count: usize,
        /// The maximum number of members.
        max: usize,
    },
}

phalanx_time::debug_as_text! { ConnectivityCheckError; }

/// The results of a member for all others, or the reason why it has none.
type ConnectivityCheckReply = Result<Vec<PeerCheck>, PeerCheckFailure>;

/// The connectivity check that this node has asked for, and those that it does for others. See the
/// [module documentation](self).
#[derive(Debug, Default)]
pub(in crate::membership) struct ConnectivityCheck {
    /// The last id that was assigned to a request, a dial or a chain.
    last_id: u64,
    outbound: Option<OutboundConnectivityCheck>,
    /// The poll of members about the next certificate of this node.
    chain_poll: Option<OutboundConnectivityCheck>,
    inbound: BTreeMap<MemberId, InboundConnectivityCheck>,
    /// The certificates that the driver verifies. Each has the connection for the reply, and the
    /// request id.
    chains: BTreeMap<ChainVerificationId, (LinkId, u64)>,
}

/// The connectivity check that this node has asked for.
#[derive(Debug)]
struct OutboundConnectivityCheck {
    request: u64,
    /// The certificates to check, or `None` to test the connections.
    chain: Option<Vec<Vec<u8>>>,
    members: BTreeSet<MemberId>,
    replies: BTreeMap<MemberId, ConnectivityCheckReply>,
    /// The reasons why members did not respond.
    no_reply: BTreeMap<MemberId, RefusalCode>,
    deadline: Timestamp,
}

/// The part of a connectivity check that this node does for a member or for itself.
#[derive(Debug)]
struct InboundConnectivityCheck {
    /// The connection for the reply, and the request id. `None` if this node has asked.
    reply_to: Option<(LinkId, u64)>,
    todo: VecDeque<(MemberId, SocketAddr)>,
    in_flight: BTreeMap<u64, MemberId>,
    results: Vec<PeerCheck>,
    deadline: Timestamp,
}

// Outbound checks.
impl ConnectivityCheck {
    /// Begins a connectivity check of all live members. Returns the request id and the members to
    /// ask.
    pub(in crate::membership) fn start(
        &mut self,
        context: &MembershipContext<'_>,
        chain: Option<Vec<Vec<u8>>>,
    ) -> Result<(u64, Vec<MemberId>), ConnectivityCheckError> {
        let others = live_others(context);
        let count = others.len() + 1;
        if count > PEER_CHECKS_MAX {
            let max = PEER_CHECKS_MAX;
            return Err(ConnectivityCheckError::TooMany { count, max });
        }
        if self.outbound.is_some() {
            return Err(ConnectivityCheckError::Busy);
        }
        let request = self.next_id();
        let own = &context.options.local.id;
        if chain.is_none() {
            self.serve(context, own, None);
        }
        let others: Vec<_> = others.into_iter().map(|(id, _)| id).collect();
        let own = chain.is_none().then(|| own.clone());
        self.outbound = Some(OutboundConnectivityCheck {
            request,
            chain,
            members: others.iter().cloned().chain(own).collect(),
            replies: BTreeMap::new(),
            no_reply: BTreeMap::new(),
            deadline: context.now + CHECK_TIMEOUT,
        });
        Ok((request, others))
    }

    /// Starts a poll of members about the next certificate of this node. Returns the request id.
    pub(in crate::membership) fn start_chain_poll(
        &mut self,
        context: &MembershipContext<'_>,
        chain: Vec<Vec<u8>>,
        members: &[MemberId],
    ) -> u64 {
        let request = self.next_id();
        self.chain_poll = Some(OutboundConnectivityCheck {
            request,
            chain: Some(chain),
            members: members.iter().cloned().collect(),
            replies: BTreeMap::new(),
            no_reply: BTreeMap::new(),
            deadline: context.now + VERDICT_TIMEOUT,
        });
        request
    }

    /// Returns the verdicts about the next certificate, if all members have replied or the poll has
    /// timed out.
    pub(in crate::membership) fn take_verdicts(
        &mut self,
        now: Timestamp,
    ) -> Option<BTreeMap<MemberId, ChainVerdict>> {
        let is_finished = |outbound: &mut OutboundConnectivityCheck| {
            outbound.is_complete() || outbound.deadline <= now
        };
        let outbound = self.chain_poll.take_if(is_finished)?;
        let verdict = |id: &MemberId| match (outbound.no_reply.get(id), outbound.replies.get(id)) {
            (Some(code), _) => ChainVerdict::NoReply(*code),
            (None, None) => ChainVerdict::NoReply(RefusalCode::HandshakeTimeout),
            (None, Some(Err(fault))) if fault.code == RefusalCode::Busy => {
                ChainVerdict::NoReply(RefusalCode::Busy)
            }
            (None, Some(Err(fault))) => ChainVerdict::Rejected(fault.clone()),
            (None, Some(Ok(_))) => ChainVerdict::Trusted,
        };
        Some(
            outbound
                .members
                .iter()
                .map(|id| (id.clone(), verdict(id)))
                .collect(),
        )
    }

    fn find_outbound(&mut self, request: u64) -> Option<&mut OutboundConnectivityCheck> {
        let outbound = self.outbound.iter_mut().chain(&mut self.chain_poll);
        outbound
            .into_iter()
            .find(|outbound| outbound.request == request)
    }

    /// Sends a request to the member at the other end of a connection, if the request still needs
    /// replies.
    pub(in crate::membership) fn send_request(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
        request: u64,
    ) {
        let Some(outbound) = self.find_outbound(request) else {
            return;
        };
        connections.begin(link, ConnectionWork::PeerCheck(request));
        let frame = match outbound.chain.clone() {
            Some(chain) => Frame::VerifyChain { request, chain },
            None => Frame::CheckPeers { request },
        };
        context.send(link, frame);
    }

    /// Handles a member's reply to a request.
    pub(in crate::membership) fn receive(
        &mut self,
        from: &MemberId,
        request: u64,
        reply: ConnectivityCheckReply,
    ) {
        if let Some(outbound) = self.find_outbound(request)
            && outbound.members.contains(from)
        {
            outbound.replies.entry(from.clone()).or_insert(reply);
        }
    }

    /// Records the reason why a member will not answer a request.
    pub(in crate::membership) fn handle_no_reply(
        &mut self,
        from: &MemberId,
        request: u64,
        fault: PeerCheckFailure,
    ) {
        if let Some(outbound) = self.find_outbound(request)
            && !outbound.replies.contains_key(from)
        {
            outbound.no_reply.insert(from.clone(), fault.code);
            self.receive(from, request, Err(fault));
        }
    }

    /// Reports the result if all members have replied or the check has timed out.
    fn finish(&mut self, context: &mut MembershipContext<'_>) {
        let is_finished = |outbound: &mut OutboundConnectivityCheck| {
            outbound.is_complete() || outbound.deadline <= context.now
        };
        let Some(mut outbound) = self.outbound.take_if(is_finished) else {
            return;
        };
        let replies: BTreeMap<MemberId, ConnectivityCheckReply> = outbound
            .members
            .into_iter()
            .map(|id| {
                let reply = outbound.replies.remove(&id).unwrap_or_else(|| {
                    let detail = "it did not respond";
                    Err(PeerCheckFailure::new(RefusalCode::HandshakeTimeout, detail))
                });
                (id, reply)
            })
            .collect();
        let reports = match outbound.chain {
            Some(_) => verdicts(&context.options.local.id, replies),
            None => matrix(&replies),
        };
        context.emit(MembershipOutput::ConnectivityChecked(reports));
    }
}

// Inbound checks.
impl ConnectivityCheck {
    /// Starts to dial all members, because a member has asked for that.
    pub(in crate::membership) fn handle_check_peers(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
        from: &MemberId,
        request: u64,
    ) {
        if self.inbound.contains_key(from) || self.inbound.len() >= INBOUND_CHECKS_MAX {
            let fault = PeerCheckFailure::new(
                RefusalCode::Busy,
                "another connectivity check is running there",
            );
            return send_reply(context, connections, link, request, Err(fault));
        }
        connections.begin(link, ConnectionWork::InboundCheck);
        self.serve(context, from, Some((link, request)));
    }

    fn serve(
        &mut self,
        context: &MembershipContext<'_>,
        requester: &MemberId,
        reply_to: Option<(LinkId, u64)>,
    ) {
        let mut todo = live_others(context);
        todo.truncate(PEER_CHECKS_MAX);
        // Each member begins with the one after itself, so that they do not all dial the same
        // member concurrently.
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

    /// Cancels an inbound check, because its requester has disconnected.
    pub(in crate::membership) fn abandon(&mut self, requester: &MemberId) {
        self.inbound.remove(requester);
    }

    /// Handles the result of dialing a member.
    pub(in crate::membership) fn handle_checked(
        &mut self,
        check: u64,
        failure: Option<PeerCheckFailure>,
    ) {
        for inbound in self.inbound.values_mut() {
            if let Some(id) = inbound.in_flight.remove(&check) {
                let id = id.to_string();
                inbound.results.push(PeerCheck { id, failure });
                return;
            }
        }
    }

    /// Asks the driver to verify certificates that a member wants to present.
    pub(in crate::membership) fn handle_verify_chain(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
        link: LinkId,
        verified: Option<&VerifiedIdentity>,
        request: u64,
        chain: Vec<Vec<u8>>,
    ) {
        let is_duplicate = self.chains.values().any(|(on, _)| *on == link);
        let is_busy = is_duplicate || self.chains.len() >= CHAIN_VERIFICATIONS_MAX;
        let Some(verified) = verified.filter(|_| !is_busy) else {
            let fault =
                PeerCheckFailure::new(RefusalCode::Busy, "it is checking other certificates");
            return send_reply(context, connections, link, request, Err(fault));
        };
        let to_verify = ChainToVerify::new(verified, chain);
        let id = ChainVerificationId(self.next_id());
        self.chains.insert(id, (link, request));
        context.emit(MembershipOutput::VerifyChain {
            id,
            chain: to_verify,
        });
    }

    /// Sends the result of the driver to the member that has asked.
    pub(in crate::membership) fn handle_chain_verified(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
        id: ChainVerificationId,
        fault: Option<PeerCheckFailure>,
    ) {
        if let Some((link, request)) = self.chains.remove(&id) {
            send_reply(
                context,
                connections,
                link,
                request,
                fault.map_or(Ok(Vec::new()), Err),
            );
        }
    }
}

// Progress.
impl ConnectivityCheck {
    /// Dials further members up to the limit, and sends or reports complete results.
    pub(in crate::membership) fn advance(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
    ) {
        if self.inbound.is_empty() && self.outbound.is_none() {
            return;
        }
        let requesters: Vec<MemberId> = self.inbound.keys().cloned().collect();
        for requester in requesters {
            self.advance_for(context, connections, &requester);
        }
        self.finish(context);
    }

    fn advance_for(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        requester: &MemberId,
    ) {
        let Some(inbound) = self.inbound.get_mut(requester) else {
            return;
        };
        let now = context.now;
        while inbound.in_flight.len() < DIALS_MAX && now < inbound.deadline {
            let Some((id, _)) = inbound.todo.pop_front() else {
                break;
            };
            let Some(addr) = connections.dials.reserve_dial(context, &id) else {
                let fault = PeerCheckFailure::new(
                    RefusalCode::Unreachable,
                    "nothing has responded at its address so far",
                );
                inbound.results.push(PeerCheck {
                    id: id.to_string(),
                    failure: Some(fault),
                });
                continue;
            };
            self.last_id += 1;
            context.admission.check_member(now, self.last_id, &id, addr);
            inbound.in_flight.insert(self.last_id, id);
        }
        let is_done = inbound.todo.is_empty() && inbound.in_flight.is_empty();
        if now < inbound.deadline && !is_done {
            return;
        }
        let inbound = self.inbound.remove(requester).expect("just seen");
        let to = inbound.reply_to;
        let results = inbound.finish();
        match (to, &self.outbound) {
            (Some((link, request)), _) => {
                connections.finish(link, |work| matches!(work, ConnectionWork::InboundCheck));
                send_reply(context, connections, link, request, Ok(results));
            }
            (None, Some(outbound)) => self.receive(requester, outbound.request, Ok(results)),
            (None, None) => {}
        }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(in crate::membership) fn next_timeout(&self) -> Option<Timestamp> {
        let inbound = self.inbound.values().map(|inbound| inbound.deadline);
        let outbound = self.outbound.iter().chain(&self.chain_poll);
        inbound
            .chain(outbound.map(|outbound| outbound.deadline))
            .min()
    }
}

impl OutboundConnectivityCheck {
    fn is_complete(&self) -> bool {
        self.replies.len() == self.members.len()
    }
}

impl InboundConnectivityCheck {
    /// Returns the results, with a failure for each member that was not checked in time.
    fn finish(self) -> Vec<PeerCheck> {
        let late = |id: MemberId, code| PeerCheck {
            id: id.to_string(),
            failure: Some(PeerCheckFailure::new(code, "there was no time left")),
        };
        let mut results = self.results;
        let in_flight = self.in_flight.into_values();
        results.extend(in_flight.map(|id| late(id, RefusalCode::HandshakeTimeout)));
        let todo = self.todo.into_iter();
        results.extend(todo.map(|(id, _)| late(id, RefusalCode::Busy)));
        results
    }
}

/// Returns the other live members in the order of their ids, so that the results have a fixed
/// order.
fn live_others(context: &MembershipContext<'_>) -> Vec<(MemberId, SocketAddr)> {
    let members = context.swim.members();
    let live = members.filter(|member| member.state().is_live());
    let mut others: Vec<_> = live
        .map(|member| (member.id().clone(), member.record().addr))
        .collect();
    others.sort_unstable();
    others
}

/// Answers a request on the connection on which it arrived, if that is still open.
fn send_reply(
    context: &mut MembershipContext<'_>,
    connections: &PeerConnections,
    link: LinkId,
    request: u64,
    reply: ConnectivityCheckReply,
) {
    if connections.peer(link).is_some() {
        let (failure, results) = match reply {
            Ok(results) => (None, results),
            Err(failure) => (Some(failure), Vec::new()),
        };
        let frame = Frame::PeerCheckReport {
            request,
            failure,
            checks: results,
        };
        context.send(link, frame);
    }
}

/// Returns the replies of the members about certificates of `own`.
fn verdicts(
    own: &MemberId,
    replies: BTreeMap<MemberId, ConnectivityCheckReply>,
) -> Vec<PeerCheckReport> {
    replies
        .into_iter()
        .map(|(from, reply)| PeerCheckReport {
            from,
            to: own.clone(),
            fault: reply.err(),
        })
        .collect()
}

/// Returns the result for each pair of members.
fn matrix(replies: &BTreeMap<MemberId, ConnectivityCheckReply>) -> Vec<PeerCheckReport> {
    replies
        .keys()
        .flat_map(|from| {
            replies
                .keys()
                .filter(move |to| *to != from)
                .map(move |to| (from, to))
        })
        .map(|(from, to)| PeerCheckReport {
            from: from.clone(),
            to: to.clone(),
            fault: pair_failure(replies, from, to),
        })
        .collect()
}

/// Returns the reason why `from` does not reach or trust `to`, or `None` if it does. A refusal of
/// `to`'s connection by `from` takes precedence. Otherwise, the result of `from`'s own dial counts.
/// If `to` refused that dial, `from` trusts `to`, because it had verified `to` before.
fn pair_failure(
    replies: &BTreeMap<MemberId, ConnectivityCheckReply>,
    from: &MemberId,
    to: &MemberId,
) -> Option<PeerCheckFailure> {
    let dialed = |dialer: &MemberId, target: &MemberId| match &replies[dialer] {
        Ok(results) => results.iter().find(|result| result.id == target.as_str()),
        Err(_) => None,
    };
    let refused = dialed(to, from).and_then(|result| result.failure.as_ref());
    if let Some(fault) = refused.filter(|fault| fault.by_peer) {
        return Some(PeerCheckFailure::new(
            fault.code,
            format!("{from} refused a connection from {to}"),
        ));
    }
    match (&replies[from], dialed(from, to)) {
        (Err(fault), _) => Some(fault.clone()),
        (Ok(_), None) => Some(PeerCheckFailure::new(
            RefusalCode::JoinFirst,
            format!("{to} is not a member for {from}"),
        )),
        (Ok(_), Some(result)) => result.failure.clone().filter(|fault| !fault.by_peer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> MemberId {
        MemberId::new(text).unwrap()
    }

    fn fault(code: RefusalCode, by_peer: bool) -> Option<PeerCheckFailure> {
        Some(PeerCheckFailure {
            by_peer,
            ..PeerCheckFailure::new(code, "")
        })
    }

    fn peer_check(id: &str, failure: Option<PeerCheckFailure>) -> PeerCheck {
        PeerCheck {
            id: id.to_owned(),
            failure,
        }
    }

    fn failures(matrix: &[PeerCheckReport]) -> Vec<(&str, &str, RefusalCode)> {
        matrix
            .iter()
            .filter_map(|one| {
                let fault = one.fault.as_ref()?;
                Some((one.from.as_str(), one.to.as_str(), fault.code))
            })
            .collect()
    }

    /// Member c trusts no other member, so it answers no request. The others know that it refuses
    /// them, which gives the row of c.
    #[test]
    fn connectivity_matrix_blames_member_that_trusts_nobody() {
        use RefusalCode::UnknownIssuer;
        let refused = || fault(UnknownIssuer, true);
        let replies = BTreeMap::from([
            (
                id("a"),
                Ok(vec![peer_check("b", None), peer_check("c", refused())]),
            ),
            (
                id("b"),
                Ok(vec![peer_check("a", None), peer_check("c", refused())]),
            ),
            (id("c"), Err(PeerCheckFailure::new(UnknownIssuer, ""))),
        ]);
        let matrix = matrix(&replies);
        assert_eq!(matrix.len(), 6);
        let expected = [("c", "a", UnknownIssuer), ("c", "b", UnknownIssuer)];
        assert_eq!(failures(&matrix), expected);
    }

    /// Member b is paused, so it answers no request, and no other member reaches it.
    #[test]
    fn connectivity_matrix_shows_paused_member_unreachable_both_ways() {
        use RefusalCode::HandshakeTimeout;
        let silent = || fault(HandshakeTimeout, false);
        let replies = BTreeMap::from([
            (
                id("a"),
                Ok(vec![peer_check("b", silent()), peer_check("c", None)]),
            ),
            (id("b"), Err(PeerCheckFailure::new(HandshakeTimeout, ""))),
            (
                id("c"),
                Ok(vec![peer_check("a", None), peer_check("b", silent())]),
            ),
        ]);
        let expected = [("a", "b"), ("b", "a"), ("b", "c"), ("c", "b")];
        let expected = expected.map(|(from, to)| (from, to, HandshakeTimeout));
        assert_eq!(failures(&matrix(&replies)), expected);
    }
}
