//! Avoids gossiping accusations when this node may be the one at fault.
//!
//! A node with a bad network receives no acks and would end up accusing everyone, forcing the whole
//! cluster to refute. Lifeguard only slows that node down. We go further: while a node's local
//! health is poor or nobody is answering it, the node keeps its accusations private. The exception
//! is when a nack shows that a relay can't reach the target either.
//!
//! Since no other member knows about a private suspicion, this node notifies the suspect itself,
//! both directly and through a relay, and moves it up the probe order. The notification is repeated
//! on every gossip tick, unless recent acks were [late](super::late_acks). The answer is then
//! probably just slow too, so the node gives it time to arrive.
//!
//! Tested by `unhealthy_node_does_not_gossip_suspicions`, `private_suspicion_is_sent_through_relay`
//! and `private_suspicion_is_repeated_less_often_after_late_acks`.

use phalanx_common::Timestamp;

/// The score at which a node stops trusting its own accusations.
pub(crate) const UNHEALTHY_SCORE: u32 = 3;

/// Decides whether this node's word is good enough for an accusation that no nack backs up.
#[derive(Debug)]
pub(crate) struct Credibility {
    last_response_at: Timestamp,
}

impl Credibility {
    pub(crate) const fn new(now: Timestamp) -> Self {
        Self {
            last_response_at: now,
        }
    }

    /// Records an ack or a nack from any member.
    pub(crate) const fn record_response(&mut self, now: Timestamp) {
        self.last_response_at = now;
    }

    /// Returns whether this node is healthy and has received a response since the given time.
    pub(crate) fn is_credible(&self, health_score: u32, since: Timestamp) -> bool {
        health_score < UNHEALTHY_SCORE && self.last_response_at >= since
    }

    pub(crate) const fn last_response_at(&self) -> Timestamp {
        self.last_response_at
    }
}
