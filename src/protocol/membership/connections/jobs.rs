//! [`ConnectionWork`] is unfinished work on a connection. [`PendingPeerRequest`] is a job that
//! waits for a connection.

use std::collections::{BTreeMap, BTreeSet};

use super::sync_round::SyncRound;
use crate::admission::PeerInfo;
use phalanx_gossip::member::ClusterOrigin;
use phalanx_gossip::wire::frame::{SyncPageEntry, WireKeyring};
use phalanx_gossip::wire::hello::JoinId;
use phalanx_time::Timestamp;

/// A job that waits for a connection to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::membership) enum PendingPeerRequest {
    /// A gossip body that cannot be sent as a datagram.
    Body(Vec<u8>),
    /// A request for identities whose hashes are in records.
    Identities,
    /// A request for metadata whose hashes are in records.
    Metadata,
    /// A probe of a member over a connection.
    Probe(u64),
    /// A sync.
    Sync,
    /// The connectivity check request with this id.
    PeerCheck(u64),
    /// A quorum probe with this nonce.
    VoterProbe(u64),
}

impl PendingPeerRequest {
    /// Returns whether a fetcher waits for this job, so that it must never be dropped.
    pub(super) const fn is_fetch(&self) -> bool {
        matches!(self, Self::Identities | Self::Metadata)
    }
}

/// The work on a connection.
/// [`PeerConnections::next_unfinished`](super::PeerConnections::next_unfinished) returns the
/// unfinished work of a closed connection.
#[derive(Debug)]
pub(in crate::membership) enum ConnectionWork {
    /// The contact point at the other end has accepted this node, and sends its view.
    Join(Box<JoinProgress>),
    /// This node has started a sync.
    Sync(SyncRound),
    /// This node has sent the connectivity check request with this id.
    PeerCheck(u64),
    /// This node has asked for contents whose hashes are in records.
    Fetch(FetchRequest),
    /// The member at the other end waits for a connectivity check that this node does for it.
    InboundCheck,
}

impl ConnectionWork {
    pub(super) const fn deadline(&self) -> Option<Timestamp> {
        match self {
            Self::Sync(round) => Some(round.deadline()),
            Self::Fetch(request) => Some(request.deadline),
            // Admission and the connectivity check have their own deadlines.
            Self::Join(_) | Self::PeerCheck(_) | Self::InboundCheck => None,
        }
    }
}

/// The kinds of content that can be fetched by digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum FetchableKind {
    Identities,
    Metadata,
}

/// The first 16 bytes of a hash. It is that of a signed identity, or for metadata that of its
/// owner's id.
pub(in crate::membership) type ContentDigest = [u8; 16];

/// A request for contents that the other end has not answered completely.
#[derive(Clone, Debug)]
pub(in crate::membership) struct FetchRequest {
    pub(in crate::membership) kind: FetchableKind,
    /// The contents that have not arrived yet.
    pub(in crate::membership) digests: BTreeSet<ContentDigest>,
    pub(in crate::membership) deadline: Timestamp,
}

/// The last steps of a join on the joiner.
#[derive(Debug)]
pub(in crate::membership) struct JoinProgress {
    pub(in crate::membership) id: JoinId,
    pub(in crate::membership) contact: PeerInfo,
    /// The cluster of the contact point.
    pub(in crate::membership) origin: ClusterOrigin,
    /// This node's gossip keys, if other nodes have them too.
    pub(in crate::membership) ring: WireKeyring,
    /// Newer records than those in the pages of the contact point. They are sent after this node's
    /// own view.
    pub(in crate::membership) corrections: SyncCorrections,
    pub(in crate::membership) stage: JoinStage,
    /// True if this node knows others only from this contact point.
    pub(in crate::membership) is_only_source: bool,
}

/// Entries that supersede those in the pages of a peer. There is only the latest one for each
/// member, because a peer can repeat an outdated record any number of times.
#[derive(Debug, Default)]
pub(in crate::membership) struct SyncCorrections {
    entries: Vec<SyncPageEntry>,
    /// The index in `entries` for each member id.
    indexes: BTreeMap<String, usize>,
}

impl SyncCorrections {
    pub(super) fn extend(&mut self, entries: Vec<SyncPageEntry>) {
        for entry in entries {
            let Ok(id) = entry.record().map(|record| record.id.to_owned()) else {
                continue;
            };
            let index = *self.indexes.entry(id).or_insert(self.entries.len());
            match self.entries.get_mut(index) {
                Some(previous) => *previous = entry,
                None => self.entries.push(entry),
            }
        }
    }

    pub(in crate::membership) fn into_entries(self) -> Vec<SyncPageEntry> {
        self.entries
    }
}

/// The progress of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum JoinStage {
    /// More pages from the contact point will follow.
    Receiving,
    /// The last page has arrived. Some records may still wait for their identities.
    Received,
    /// This node has told the contact point that it has joined.
    Done,
}
