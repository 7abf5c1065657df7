//! Keeps two clusters apart while merging them would stop a live broker.
//!
//! A node stops when it sees a later generation of its id. Within a cluster, that settles which of
//! two processes keeps the id. Separate clusters usually number their brokers alike, though, so an
//! accidental merge would stop all of the older ones.

use crate::identities::MemberCertificates;
use phalanx_gossip::member::{MemberRecord, Role};

/// Returns our record for the id of another cluster's live member, if one of the two is a live
/// broker that the other would replace.
///
/// Gateways are disposable, so a duplicate among them mustn't keep brokers apart.
pub(super) fn find_overlap(
    certificates: &MemberCertificates<'_>,
    theirs: &MemberRecord,
) -> Option<MemberRecord> {
    let (swim, id) = (certificates.swim, theirs.id.as_str());
    let own = Some(swim.local()).filter(|local| *local.id() == theirs.id);
    let (ours, is_live) = match own.or_else(|| swim.incumbent(id, theirs.generation)) {
        Some(member) => (member.record().clone(), member.state().is_live()),
        // We may still be verifying the view from another join.
        None => (certificates.identities.pending_record(id)?, true),
    };
    let stops_broker = if ours.generation < theirs.generation {
        is_live && ours.role == Role::Broker
    } else {
        // Even a tombstone stops an earlier generation. If the id is ours, the contact point has
        // already checked that our predecessor is gone.
        own.is_none() && theirs.role == Role::Broker
    };
    (stops_broker && ours.addr != theirs.addr).then_some(ours)
}
