//! [`UntrustedMembers`] has the members that other nodes trust and this node does not. They are in
//! no member list, get no messages and cause no events. But they count in this node's view hash and
//! are in its digests. Otherwise, each comparison with a node that trusts them would find a
//! difference, and no sync could remove it.

use std::collections::BTreeMap;

use crate::member::{Lifecycle, MemberId, MemberRecord, MemberVersion};
use crate::wire::frame::DigestEntry;
use crate::wire::hash::{id_hash, view_hash_term};

/// The most untrusted members that are stored. Further ones do not count in the view hash, so views
/// seem to differ.
pub const UNTRUSTED_MAX: usize = 1_024;

/// The members that this node does not trust.
#[derive(Debug, Default)]
pub(crate) struct UntrustedMembers {
    by_id: BTreeMap<MemberId, MemberRecord>,
    by_hash: BTreeMap<u64, MemberId>,
    view_hash: u64,
}

impl UntrustedMembers {
    /// Returns the known version of the member with this [`id_hash`].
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

    /// Returns the sum of their terms in the view hash.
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

    /// Removes a member that is dead or forgotten at this version, as another member says.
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

    /// Applies the record of an untrusted member, if it is newer than the known one and than the
    /// version `current` in the member table.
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
