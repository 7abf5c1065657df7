//! Makes a node behave like a simulated future release, which follows the protocol but sends data
//! that this release doesn't understand.

use crate::Membership;
use phalanx_gossip::member::MemberRecord;
use phalanx_gossip::wire::next_release::PROTOCOLS;

impl Membership {
    /// Starts appending unknown fields to this node's records, hellos and gossip.
    ///
    /// Call this before the node joins. The driver is responsible for extending frames and identity
    /// claims.
    #[doc(hidden)]
    pub fn play_next_release(&mut self) {
        let record = MemberRecord {
            protocols: PROTOCOLS,
            ..self.local().record().clone()
        };
        self.context.swim.set_local(self.context.now, record);
        self.run_to_quiescence();
    }
}
