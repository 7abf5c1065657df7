//! Asks members whether they would trust our next certificate, and answers the same question.
//!
//! A node sends `VerifyChain` before it switches certificates, and `identities::renewal` decides
//! what the verdicts mean. An operator's check of a chain gets the same answers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::poll::{Poll, PollReply, send_reply};
use crate::context::MembershipContext;
use crate::identities::ChainVerdict;
use crate::interface::{ChainVerificationId, MembershipOutput};
use crate::requests::{ReplyTo, RequestId, RequestOwner};
use crate::verification::VerifiedIdentity;
use crate::wire::frame::{PeerCheckFailure, Request};
use phalanx_common::RefusalCode;
use phalanx_gossip::member::MemberId;

/// Maximum number of concurrent chain verifications. This is generous because all members may renew
/// their certificates at the same time.
const CHAIN_VERIFICATIONS_MAX: usize = 128;
/// How long to wait for verdicts on our next certificate. This is kept short because a caller is
/// waiting on the first round.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct RenewalPolls {
    /// The poll about our next certificate.
    poll: Option<Poll>,
    /// Members' chains that the driver is currently verifying.
    chains: BTreeMap<ChainVerificationId, ReplyTo>,
    /// The last id assigned to a chain verification.
    last_id: u64,
}

// Asking.
impl RenewalPolls {
    /// Asks `members` whether they would trust our next certificate.
    pub(crate) fn start(
        &mut self,
        context: &mut MembershipContext,
        chain: Vec<Vec<u8>>,
        members: Vec<MemberId>,
    ) {
        let (owner, body) = (RequestOwner::Renewal, Request::VerifyChain(chain));
        self.poll = Some(Poll::start(context, owner, &body, members, VERDICT_TIMEOUT));
    }

    /// Records a member's reply, or its failure to reply.
    pub(crate) fn handle_outcome(
        &mut self,
        request: RequestId,
        outcome: Result<PollReply, RefusalCode>,
    ) {
        if let Some(poll) = &mut self.poll {
            poll.record(request, outcome);
        }
    }

    /// Takes the verdicts on our next certificate once every request has completed or failed.
    pub(crate) fn take_verdicts(&mut self) -> Option<BTreeMap<MemberId, ChainVerdict>> {
        let poll = self.poll.take_if(|poll| poll.is_finished())?;
        let verdict = |(id, reply): (MemberId, PollReply)| {
            let verdict = match (poll.no_reply.get(&id), reply) {
                (Some(code), _) => ChainVerdict::NoReply(*code),
                (None, Err(fault)) if fault.code == RefusalCode::Busy => {
                    ChainVerdict::NoReply(fault.code)
                }
                (None, Err(fault)) => ChainVerdict::Rejected(fault),
                (None, Ok(_)) => ChainVerdict::Trusted,
            };
            (id, verdict)
        };
        Some(poll.replies.into_iter().map(verdict).collect())
    }
}

// Answering.
impl RenewalPolls {
    /// Asks the driver to verify a chain that a member is planning to present.
    pub(crate) fn handle_verify_chain(
        &mut self,
        context: &mut MembershipContext,
        reply_to: ReplyTo,
        verified: Option<&VerifiedIdentity>,
        chain: Vec<Vec<u8>>,
    ) {
        let is_duplicate = self.chains.values().any(|to| to.link == reply_to.link);
        let is_busy = is_duplicate || self.chains.len() >= CHAIN_VERIFICATIONS_MAX;
        let Some(verified) = verified.filter(|_| !is_busy) else {
            let fault = PeerCheckFailure::new(
                RefusalCode::Busy,
                "the member is busy checking other certificates",
            );
            return send_reply(context, reply_to, Err(fault));
        };
        let to_verify = verified.presenting(chain);
        self.last_id += 1;
        let id = ChainVerificationId(self.last_id);
        self.chains.insert(id, reply_to);
        context.emit(MembershipOutput::VerifyChain {
            id,
            chain: to_verify,
        });
    }

    /// Forwards the driver's verdict to the member that requested it.
    pub(crate) fn handle_chain_verified(
        &mut self,
        context: &mut MembershipContext,
        id: ChainVerificationId,
        fault: Option<PeerCheckFailure>,
    ) {
        if let Some(reply_to) = self.chains.remove(&id)
            && context.links.peer(reply_to.link).is_some()
        {
            send_reply(context, reply_to, fault.map_or(Ok(Vec::new()), Err));
        }
    }
}
