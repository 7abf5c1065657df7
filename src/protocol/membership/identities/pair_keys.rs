//! The pair secrets that this node shares with the other members. They prove which member has sent
//! a datagram, and that the target of a probe has acked to a relay.

use super::IdentityVerifier;
use crate::crypto::PairwiseSecret;
use crate::membership::context::MembershipContext;
use crate::membership::local_member::LocalNode;
use phalanx_gossip::member::Generation;
use phalanx_gossip::wire::message::{AckMac, GossipMessage, ProbeOrigin};

impl IdentityVerifier {
    /// Returns the secret that this node shares with a member, and the generation of the member.
    /// Without TLS, there is none.
    pub(in crate::membership) fn pair_secret(
        &mut self,
        local: &LocalNode,
        id: &str,
    ) -> Option<(Generation, &PairwiseSecret)> {
        self.verified.pair_secret(local.key_pair()?, id)
    }

    /// Prevents relays from forging acks. For a ping on behalf of a third member, returns the MAC
    /// for the ack. For a relayed ack to this node's own probe, verifies the target's MAC. Without
    /// a valid MAC, the ack is ignored.
    pub(super) fn check_ack_mac<'a>(
        &mut self,
        context: &MembershipContext<'_>,
        local: &LocalNode,
        message: GossipMessage<'a>,
    ) -> (GossipMessage<'a>, Option<AckMac>) {
        match message {
            GossipMessage::Ping {
                origin: Some(ProbeOrigin { requester, probe }),
                ..
            } => {
                let secret = self.pair_secret(local, requester);
                let own = context.options.local.id.as_str();
                (
                    message,
                    secret.map(|(_, secret)| secret.ack_mac(own, probe)),
                )
            }
            GossipMessage::Ack { probe, mac, .. } => {
                let Some(target) = context.swim.prober().relayed_target(probe) else {
                    return (message, mac);
                };
                let target = target.as_str();
                let secret = self.pair_secret(local, target);
                let is_valid = secret
                    .zip(mac)
                    .is_some_and(|((_, secret), mac)| secret.verify_ack_mac(target, probe, &mac));
                if is_valid {
                    (message, None)
                } else {
                    (GossipMessage::Gossip, None)
                }
            }
            _ => (message, None),
        }
    }
}
