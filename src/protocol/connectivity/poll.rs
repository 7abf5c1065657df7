//! Sends one request to many members, and collects their `PeerChecks` replies.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::context::MembershipContext;
use crate::requests::{ReplyTo, RequestId, RequestOwner};
use crate::wire::frame::{PeerCheck, PeerCheckFailure, Reply, Request};
use phalanx_common::RefusalCode;
use phalanx_gossip::member::MemberId;

/// One member's result for each of its peers, or why it failed the check or couldn't run it.
pub(crate) type PollReply = Result<Vec<PeerCheck>, PeerCheckFailure>;

#[derive(Debug)]
pub(super) struct Poll {
    pending: BTreeMap<RequestId, MemberId>,
    pub(super) replies: BTreeMap<MemberId, PollReply>,
    /// Why each unresponsive member failed to reply.
    pub(super) no_reply: BTreeMap<MemberId, RefusalCode>,
}

impl Poll {
    pub(super) fn start(
        context: &mut MembershipContext,
        owner: RequestOwner,
        body: &Request,
        members: Vec<MemberId>,
        timeout: Duration,
    ) -> Self {
        let deadline = context.now + timeout;
        let ask = |id: MemberId| {
            let request = context.request(&id, owner, body.clone(), deadline);
            (request, id)
        };
        Self {
            pending: members.into_iter().map(ask).collect(),
            replies: BTreeMap::new(),
            no_reply: BTreeMap::new(),
        }
    }

    /// Records a member's reply, or its failure to reply.
    pub(super) fn record(&mut self, request: RequestId, outcome: Result<PollReply, RefusalCode>) {
        // The request may belong to a poll that has since been replaced.
        let Some(from) = self.pending.remove(&request) else {
            return;
        };
        let reply = outcome.unwrap_or_else(|code| {
            self.no_reply.insert(from.clone(), code);
            let detail = match code {
                RefusalCode::HandshakeTimeout => format!("{from} did not respond to this node"),
                _ => format!("the request to {from} failed with {code}"),
            };
            Err(PeerCheckFailure::new(code, detail))
        });
        self.replies.insert(from, reply);
    }

    /// Returns whether every request has completed or failed.
    pub(super) fn is_finished(&self) -> bool {
        self.pending.is_empty()
    }
}

pub(super) fn send_reply(context: &mut MembershipContext, to: ReplyTo, reply: PollReply) {
    let (failure, checks) = match reply {
        Ok(checks) => (None, checks),
        Err(failure) => (Some(failure), Vec::new()),
    };
    context.reply(to, Reply::PeerChecks { failure, checks });
}
