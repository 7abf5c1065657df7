//! Turns a node into one of the simulated next release. It breaks no rule, but sends what this
//! release does not know.

use crate::membership::Membership;
use phalanx_gossip::member::MemberRecord;
use phalanx_gossip::wire::next_release::PROTOCOLS;

impl Membership {
    /// Extends this node's records, hellos and gossip from now on. Call it before the node joins. The
    /// driver must extend frames and identity claims.
    #[doc(hidden)]
    pub fn play_next_release(&mut self) {
        self.admission.set_protocols(PROTOCOLS);
        let record = MemberRecord {
            protocols: PROTOCOLS,
            ..self.local().record().clone()
        };
        let (mut context, parts) = self.split();
        parts.local.set_record(&mut context, record);
        self.run_to_quiescence();
    }
}
