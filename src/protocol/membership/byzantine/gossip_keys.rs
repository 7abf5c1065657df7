//! Attacks on gossip keys.

use super::ByzantineNode;
use crate::crypto::GossipKey;
use crate::membership::GossipKeyManager;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::frame::{Frame, WireKey, WireKeyring};

impl ByzantineNode<'_> {
    /// Sends keys to a member over an existing connection. Returns whether there was one.
    pub fn send_keys(&mut self, to: &MemberId, keys: Vec<WireKey>) -> bool {
        let (mut context, parts) = self.0.split();
        let mut links = parts.peers.table.members();
        let link = links
            .find(|(_, member)| *member == to)
            .map(|(link, _)| link);
        drop(links);
        if let Some(link) = link {
            context.send(link, Frame::Keys(WireKeyring { keys }));
        }
        link.is_some()
    }

    /// Uses only this gossip key, and gives it to all nodes that join through this one.
    pub fn use_key(&mut self, key: &WireKey) {
        self.0.parts.keys =
            GossipKeyManager::new(self.0.now, &self.0.options, GossipKey::from(key));
    }
}
