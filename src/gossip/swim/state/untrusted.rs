//! Tracks members that other nodes trust but this node doesn't.
//!
//! Untrusted members aren't listed, receive no messages and produce no events. They are still
//! included in the view hash and in digests. Otherwise, this node's view would never match the view
//! of a peer that trusts them, however often the two nodes synced.

use std::collections::BTreeMap;

use crate::member::{Lifecycle, MemberId, MemberRecord, MemberVersion};
use crate::wire::frame::DigestEntry;
use crate::wire::hash::{id_hash, view_hash_term};

/// Maximum number of untrusted members to track. Any more are left out of the view hash, so views
/// will appear to differ.
pub const UNTRUSTED_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(crate) struct UntrustedMembers {
    by_id: BTreeMap<MemberId, MemberRecord>,
    by_hash: BTreeMap<u64, MemberId>,
    view_hash: u64,
}

impl UntrustedMembers {
    /// Looks up an untrusted member's version by its [`id_hash`].
    pub(crate) fn version_of_hash(&self, hash: u64) -> Option<MemberVersion> {
        let id = self.by_hash.get(&hash)?;
        self.version(id.as_str())
    }

    pub(crate) fn version(&self, id: &str) -> Option<MemberVersion> {
        self.by_id.get(id).map(MemberRecord::version)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns the untrusted members' share of the view hash.
    pub(crate) const fn view_hash(&self) -> u64 {
        self.view_hash
    }

    pub(crate) fn digest(&self) -> impl Iterator<Item = DigestEntry> {
        self.by_id.values().map(|record| DigestEntry {
            id: id_hash(record.id.as_str()),
            generation: record.generation.get(),
            incarnation: record.incarnation.get(),
        })
    }

    /// Removes a member that a peer reports as dead or forgotten, if `version` supersedes the
    /// stored one.
    pub(crate) fn remove_if_superseded(&mut self, id: &str, version: &MemberVersion) {
        let current = self.version(id);
        if current.is_some_and(|current| version.supersedes(&current)) {
            self.remove(id);
        }
    }

    pub(crate) fn remove(&mut self, id: &str) {
        if let Some(record) = self.by_id.remove(id) {
            self.by_hash.remove(&id_hash(id));
            self.view_hash = self.view_hash.wrapping_sub(view_hash_term(&record));
        }
    }

    /// Stores an untrusted member's record if it supersedes both the record already stored here and
    /// `current`, which is the version in the member table.
    pub(crate) fn update(&mut self, record: MemberRecord, current: Option<MemberVersion>) {
        let version = record.version();
        let known = self.version(record.id.as_str());
        let is_newer = [current, known]
            .into_iter()
            .flatten()
            .all(|current| version.supersedes(&current));
        match record.lifecycle {
            _ if !is_newer => {}
            Lifecycle::Left => self.remove(record.id.as_str()),
            Lifecycle::Active | Lifecycle::Draining => self.insert(record),
        }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &MemberRecord> {
        self.by_id.values()
    }

    pub(crate) fn insert(&mut self, record: MemberRecord) {
        self.remove(record.id.as_str());
        if self.by_id.len() < UNTRUSTED_MAX {
            self.view_hash = self.view_hash.wrapping_add(view_hash_term(&record));
            let id = record.id.clone();
            self.by_hash.insert(id_hash(id.as_str()), id.clone());
            self.by_id.insert(id, record);
        }
    }
}
