//! Parts of frames, such as the entries of digests and pages, and gossip keys.

use bincode::{BorrowDecode, Encode};
use zeroize::Zeroize;

use crate::wire::codec::DecodeError;
use crate::wire::update::{AccusationKind, RecordRef, decode_record};

/// One member in a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, BorrowDecode)]
pub struct DigestEntry {
    /// The [`id_hash`](crate::wire::hash::id_hash) of its id.
    pub id: u64,
    /// Its generation.
    pub generation: u64,
    /// Its incarnation.
    pub incarnation: u32,
}

/// One member in a page.
#[derive(Clone, Debug, PartialEq, Eq, Encode, BorrowDecode)]
pub struct SyncPageEntry {
    /// The record, in the bytes of its owner.
    pub record: Vec<u8>,
    /// The accusation by the sender, if it sees this version of the member as suspect or dead.
    pub accusation: Option<WireAccusationKind>,
}

impl SyncPageEntry {
    /// Decodes the record.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not a record.
    pub fn record(&self) -> Result<RecordRef<'_>, DecodeError> {
        decode_record(&self.record)
    }
}

/// The kind of an accusation in a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, BorrowDecode)]
pub enum WireAccusationKind {
    /// The member is suspect.
    Suspect,
    /// The member is dead.
    Dead,
}

impl From<WireAccusationKind> for AccusationKind {
    fn from(kind: WireAccusationKind) -> Self {
        match kind {
            WireAccusationKind::Suspect => Self::Suspect,
            WireAccusationKind::Dead => Self::Dead,
        }
    }
}

impl From<AccusationKind> for WireAccusationKind {
    fn from(kind: AccusationKind) -> Self {
        match kind {
            AccusationKind::Suspect => Self::Suspect,
            // A page cannot contain a forget request, only the state of the member.
            AccusationKind::Dead | AccusationKind::Forgotten => Self::Dead,
        }
    }
}

/// A gossip key in a frame. It is sent only over authenticated connections. The secret is
/// overwritten with zeros when it is dropped.
#[derive(Clone, PartialEq, Eq, Encode, BorrowDecode)]
pub struct WireKey {
    /// The epoch of the key.
    pub epoch: u64,
    /// The key material with which datagrams are authenticated.
    pub secret: [u8; 32],
}

impl Drop for WireKey {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

impl std::fmt::Debug for WireKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WireKey")
            .field("epoch", &self.epoch)
            .finish_non_exhaustive()
    }
}

/// The gossip keys in a frame.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, BorrowDecode)]
pub struct WireKeyring {
    /// The sender's active key, followed by its newest one if that is a different key.
    pub keys: Vec<WireKey>,
}
