//! Helpers for forging gossip.

use super::ByzantineNode;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::Member;
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_gossip::wire::update::{AccusationKind, AccusationRef, encode_accusation};

impl ByzantineNode<'_> {
    /// Sends a gossip message to a member, with arbitrary updates attached.
    pub fn send_message(
        &mut self,
        to: &MemberId,
        message: &GossipMessage<'_>,
        updates: &[Vec<u8>],
    ) {
        let mut body = Vec::new();
        encode_message(message, &mut body);
        updates.iter().for_each(|update| body.extend(update));
        let node = &mut *self.0;
        let identities = &mut node.identities;
        node.datagrams.send(&mut node.context, identities, to, body);
    }

    /// Floods every member except `spared` with accusations against each other, forged in the names
    /// of up to three of them.
    pub fn accuse_all_but(&mut self, spared: &MemberId, kind: AccusationKind) {
        let mut live = self.live();
        live.retain(|member| member.id() != spared);
        for to in &live {
            let of = |accuser: &Member| {
                let accused = live.iter().filter(|accused| accused.id() != accuser.id());
                let accuse = |accused: &Member| {
                    encode_accusation(&AccusationRef {
                        id: accused.id().as_str(),
                        generation: accused.record().generation,
                        incarnation: accused.record().incarnation,
                        kind,
                        accuser: accuser.id().as_str(),
                    })
                };
                accused.map(accuse).collect::<Vec<_>>()
            };
            for accuser in live.iter().take(3) {
                self.send_message(to.id(), &GossipMessage::Gossip, &of(accuser));
            }
        }
    }

    /// Returns all live members except this node.
    pub fn live(&self) -> Vec<Member> {
        let others = self.0.context.swim.members();
        let live = others.filter(|member| member.state().is_live());
        live.cloned().collect()
    }
}
