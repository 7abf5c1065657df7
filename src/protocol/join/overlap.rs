//! Keeps two clusters apart while merging them would stop a live broker.
//!
//! A node stops when it sees a later generation of its id. Within a cluster, that settles which of
//! two processes keeps the id. Separate clusters usually number their brokers alike, though, so an
//! accidental merge would stop all of the older ones.

use crate::cluster::Relation;
use crate::identities::MemberCertificates;
use phalanx_gossip::member::{MemberId, MemberRecord, Role};
use phalanx_gossip::swim::DeathCause;
use phalanx_gossip::wire::sync::{SyncPageEntry, WireAccusationKind};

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
    // Only a broker may decide that another cluster replaces some of its peers.
    let is_bridge = *relation == Relation::Bridge;
    let find = |theirs: &MemberRecord| {
        let silent = || find_silent_broker(certificates, theirs).filter(|_| is_bridge);
        find_overlap(certificates, theirs).or_else(silent)
    };
    records.try_for_each(|theirs| match find(&theirs) {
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

/// Returns our record for the id in `theirs`, if it belongs to another broker that is considered
/// dead but may still be running.
fn find_silent_broker(
    certificates: &MemberCertificates<'_>,
    theirs: &MemberRecord,
) -> Option<MemberRecord> {
    let ours = certificates.swim.member(theirs.id.as_str())?;
    let is_silent = ours
        .death_cause()
        .is_some_and(|it| it != DeathCause::ProcessExited);
    let is_other_broker = ours.role() == Role::Broker && ours.addr() != theirs.addr;
    (is_silent && is_other_broker).then(|| ours.record().clone())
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
