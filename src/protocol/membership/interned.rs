//! [`SharedInterners`] is the data that the nodes of one process share.

use crate::admission::IdentityInterner;
use phalanx_gossip::swim::RecordInternPool;
use phalanx_trust::SignatureCache;

/// Data that all nodes of a process share, because a simulation of a thousand nodes would otherwise
/// store and verify it a thousand times. Clones share it too. It does not change the behaviour of a
/// node.
#[derive(Clone, Debug, Default)]
pub struct SharedInterners {
    /// Their records and suspicions.
    pub(super) records: RecordInternPool,
    /// The identities of the members.
    pub(super) identities: IdentityInterner,
    pub(super) signatures: SignatureCache,
}

impl SharedInterners {
    /// Returns the signatures that the nodes have verified. Their
    /// [`TlsContext`](phalanx_trust::TlsContext) can use them too.
    #[must_use]
    pub const fn signatures(&self) -> &SignatureCache {
        &self.signatures
    }
}
