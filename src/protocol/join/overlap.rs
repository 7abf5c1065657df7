//! Keeps two clusters apart while merging them would stop a live broker.
//!
//! A node stops when it sees a later generation of its id. Within a cluster, that settles which of
//! two processes keeps the id. Separate clusters usually number their brokers alike, though, so an
//! accidental merge would stop all of the older ones.

use crate::identities::MemberCertificates;
use phalanx_gossip::member::{MemberId, MemberRecord, Role};
use phalanx_gossip::wire::sync::{SyncPageEntry, WireAccusationKind};

/// What a joiner knows about its contact point's cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    OtherOrigin,
    /// This isn't proof, since a gateway keeps its origin for a while after failing over.
    SameOrigin,
    /// Brokers have confirmed the shared origin, so any duplicate id is ours to settle.
    SameCluster,
}

/// Checks a page of the contact point's view before it is merged, returning the reason if it rules
/// out the join. The entries need no verification, since their sender could just as well refuse us.
pub(super) fn check_page(
    certificates: &MemberCertificates<'_>,
    relation: &mut Relation,
    contact: &MemberId,
    entries: &[SyncPageEntry],
) -> Result<(), String> {
    let mut records = entries
        .iter()
        .filter(|entry| entry.accusation != Some(WireAccusationKind::Dead))
        .filter_map(|entry| Some(entry.record().ok()?.to_record()));
    let confirms = |theirs| confirms_cluster(certificates, contact, &theirs);
    if *relation == Relation::SameOrigin && records.clone().any(confirms) {
        *relation = Relation::SameCluster;
    }
    if *relation == Relation::SameCluster {
        return Ok(());
    }
    records.try_for_each(|theirs| match find_overlap(certificates, &theirs) {
        None => Ok(()),
        Some(ours) => Err(format!(
            "member {} is listed at {} in this cluster and at {} in the other, so a merge would \
             stop the older process",
            ours.id, ours.addr, theirs.addr
        )),
    })
}

/// Returns whether a live member of the other view shows that both ends of the join are brokers, or
/// that both views have a live broker in common.
fn confirms_cluster(
    certificates: &MemberCertificates<'_>,
    contact: &MemberId,
    theirs: &MemberRecord,
) -> bool {
    let is_between_brokers =
        || theirs.id == *contact && certificates.swim.local().role() == Role::Broker;
    let is_shared = || {
        find_ours(certificates, theirs).is_some_and(|(ours, is_live)| {
            is_live && ours.generation == theirs.generation && ours.addr == theirs.addr
        })
    };
    theirs.role == Role::Broker && (is_between_brokers() || is_shared())
}

/// Returns our record for the id of another cluster's live member, if one of the two is a live
/// broker that the other would replace.
///
/// Gateways are disposable, so a duplicate among them mustn't keep brokers apart.
pub(super) fn find_overlap(
    certificates: &MemberCertificates<'_>,
    theirs: &MemberRecord,
) -> Option<MemberRecord> {
    let (ours, is_live) = find_ours(certificates, theirs)?;
    let stops_broker = if ours.generation < theirs.generation {
        is_live && ours.role == Role::Broker
    } else {
        // Even a tombstone stops an earlier generation. If the id is ours, the contact point has
        // already checked that our predecessor is gone.
        theirs.id != *certificates.swim.local().id() && theirs.role == Role::Broker
    };
    (stops_broker && ours.addr != theirs.addr).then_some(ours)
}

/// Returns our own record for the id in `theirs`, and whether that member is live.
fn find_ours(
    certificates: &MemberCertificates<'_>,
    theirs: &MemberRecord,
) -> Option<(MemberRecord, bool)> {
    let (swim, id) = (certificates.swim, theirs.id.as_str());
    let own = Some(swim.local()).filter(|local| *local.id() == theirs.id);
    match own.or_else(|| swim.incumbent(id, theirs.generation)) {
        Some(member) => Some((member.record().clone(), member.state().is_live())),
        // We may still be verifying the view from another join.
        None => Some((certificates.identities.pending_record(id)?, true)),
    }
}
