//! Shortcuts that let tests bypass verification and make up members.

use std::sync::Arc;

use crate::entry::{Member, StoredRecord};
use crate::member::MemberRecord;
use crate::swim::{RecordRejection, RecordVerifier};
use crate::wire::update::RecordRef;
use phalanx_common::Timestamp;

/// A [`RecordVerifier`] that accepts every record.
#[derive(Clone, Copy, Debug)]
pub struct AcceptAll;

impl RecordVerifier for AcceptAll {
    fn verify(&mut self, _: &RecordRef<'_>, _: Option<&Member>) -> Result<(), RecordRejection> {
        Ok(())
    }
}

/// Lets tests make up events.
impl From<MemberRecord> for Member {
    fn from(record: MemberRecord) -> Self {
        let stored = StoredRecord::new(record, Arc::default());
        Self::new(Timestamp::ZERO, Arc::new(stored))
    }
}
