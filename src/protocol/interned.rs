//! Data shared between nodes in the same process.

use crate::verification::IdentityInterner;
use phalanx_gossip::swim::RecordInternPool;
use phalanx_trust::SignatureCache;

/// Caches that let nodes in the same process share records, identities and signature checks.
///
/// Without these, a thousand-node simulation would store and verify everything a thousand times.
/// Sharing has no effect on a node's behaviour, and clones refer to the same caches.
#[derive(Clone, Debug, Default)]
pub struct SharedInterners {
    /// Member records and suspicions.
    pub(super) records: RecordInternPool,
    pub(super) identities: IdentityInterner,
    pub(super) signatures: SignatureCache,
}

impl SharedInterners {
    /// Returns the cache of verified signatures, which can also be shared with each node's
    /// [`TlsContext`](phalanx_trust::TlsContext).
    #[must_use]
    pub const fn signatures(&self) -> &SignatureCache {
        &self.signatures
    }
}
