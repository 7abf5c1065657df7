//! The check that every received record must pass before it can change the view.
//!
//! The member table and the local record only accept a [`VerifiedRecord`], and the only way to get
//! one is to ask a [`RecordVerifier`]. A shortcut that skips verification can therefore drop a
//! record, but never store one.

use std::ops::Deref;

use crate::entry::Member;
use crate::wire::update::RecordRef;

/// Decides whether a record really comes from the member that it describes.
pub trait RecordVerifier {
    /// Verifies a record that is about to replace `current`, the member table's entry for its id.
    ///
    /// This is the last check, so it is never called for stale records, and another member's record
    /// is always stored if it passes. `current` is `None` for unknown members, for this node and for
    /// an entry that [yields](Member::yields_to) to the record.
    ///
    /// # Errors
    ///
    /// Returns [`RecordRejection`] to keep the record out of the view.
    fn verify(
        &mut self,
        record: &RecordRef<'_>,
        current: Option<&Member>,
    ) -> Result<(), RecordRejection>;
}

/// Why a [`RecordVerifier`] didn't accept a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordRejection {
    /// The record wasn't signed by the identity that it names, or that identity belongs to another
    /// member or generation.
    Forged,
    /// The record is authentic, but its id is bound to a different key.
    OtherKey,
    /// The record can't be verified until its identity has been fetched.
    UnknownIdentity,
    /// The record names an identity whose certificate this node doesn't trust.
    Untrusted,
}

/// A record that a [`RecordVerifier`] has accepted.
#[derive(Debug)]
pub(crate) struct VerifiedRecord<'a>(&'a RecordRef<'a>);

impl<'a> VerifiedRecord<'a> {
    pub(crate) fn new(
        record: &'a RecordRef<'a>,
        current: Option<&Member>,
        verifier: &mut dyn RecordVerifier,
    ) -> Result<Self, RecordRejection> {
        verifier.verify(record, current)?;
        Ok(Self(record))
    }
}

impl<'a> Deref for VerifiedRecord<'a> {
    type Target = RecordRef<'a>;

    fn deref(&self) -> &Self::Target {
        self.0
    }
}
