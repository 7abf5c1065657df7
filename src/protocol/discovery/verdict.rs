//! Concludes from a round's outcomes whether the node is ready, keeps trying or gives up.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::contacts::Contacts;
use super::outcome::{ContactOutcome, RefusalEffect};
use super::table::AddressTable;
use crate::interface::Refusal;

/// The overall result of a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A contact point accepted us, or the only addresses were our own.
    Joined,
    /// Nobody responded.
    Unreachable,
    /// The only responses were [tolerated](RefusalEffect::Tolerated) refusals.
    Tolerated,
    /// A contact point is busy or leaving.
    Postponed,
    /// A contact point refused us.
    Refused,
    /// More than half of the contact points refused us permanently. Holds one of the refusals.
    RefusedByMajority(Refusal),
}

/// Judges a round in which every listed address has been tried, and none has accepted us.
pub(super) fn judge(own: SocketAddr, contacts: &Contacts, table: &AddressTable) -> Verdict {
    use ContactOutcome::{Busy, Leaving, Refused, Unreachable};
    use RefusalEffect::{Permanent, Tolerated, Transient};
    let any = |filter: fn(&ContactOutcome) -> bool| {
        let mut outcomes = table.listed().filter_map(|(_, it)| it.outcome.as_ref());
        outcomes.any(filter)
    };
    let is_unresolved = contacts.iter().any(|(_, it)| it.listed().is_empty());
    if let Some(refusal) = majority_refusal(own, contacts, table) {
        Verdict::RefusedByMajority(refusal.clone())
    } else if any(|it| matches!(it, Refused(_, Permanent | Transient))) {
        Verdict::Refused
    } else if any(|it| matches!(it, Busy(_) | Leaving)) {
        Verdict::Postponed
    } else if any(|it| matches!(it, Refused(_, Tolerated))) {
        Verdict::Tolerated
    } else if any(|it| *it == Unreachable) || is_unresolved {
        Verdict::Unreachable
    } else {
        // Every address was our own.
        Verdict::Joined
    }
}

/// Returns a permanent refusal if more than half of the contact points sent one. The total includes
/// this node and contact points that didn't resolve or respond.
fn majority_refusal<'a>(
    own: SocketAddr,
    contacts: &Contacts,
    table: &'a AddressTable,
) -> Option<&'a Refusal> {
    let refusals = table.listed().map(|(addr, _)| addr);
    let refusal = refusals
        .filter_map(|addr| permanent_refusal(table, addr))
        .last()?;
    let contacts = distinct_contacts(own, contacts, table);
    let refusing = contacts.iter().filter(|it| is_refusing(own, table, it));
    (2 * refusing.count() > contacts.len()).then_some(refusal)
}

fn permanent_refusal(table: &AddressTable, addr: SocketAddr) -> Option<&Refusal> {
    match table.outcome(addr)? {
        ContactOutcome::Refused(refusal, RefusalEffect::Permanent) => Some(refusal),
        _ => None,
    }
}

/// Returns each contact point's addresses. Contact points that share an address are merged, so that
/// a node doesn't count twice for being listed under two names.
fn distinct_contacts(
    own: SocketAddr,
    contacts: &Contacts,
    table: &AddressTable,
) -> Vec<BTreeSet<SocketAddr>> {
    let canonical = |addr: &SocketAddr| match table.outcome(*addr) {
        Some(ContactOutcome::OwnAddress) => own,
        _ => *addr,
    };
    let mut distinct: Vec<BTreeSet<_>> = Vec::new();
    let mut seen = BTreeSet::new();
    for (_, contact) in contacts.iter() {
        let mut merged: BTreeSet<_> = contact.listed().iter().map(canonical).collect();
        let shared: Vec<_> = merged
            .iter()
            .copied()
            .filter(|it| !seen.insert(*it))
            .collect();
        for addr in shared {
            let others = distinct.extract_if(.., |other| other.contains(&addr));
            merged.extend(others.flatten());
        }
        distinct.push(merged);
    }
    distinct
}

/// Returns whether more than half of a contact point's addresses refused us permanently.
fn is_refusing(own: SocketAddr, table: &AddressTable, addrs: &BTreeSet<SocketAddr>) -> bool {
    // A dual-stack name lists each node twice, so only count one address family.
    let is_own_family = |addr: &&SocketAddr| addr.is_ipv4() == own.is_ipv4();
    let (ours, other): (Vec<SocketAddr>, _) = addrs.iter().partition(is_own_family);
    let addrs = if ours.is_empty() { other } else { ours };
    let refusals = addrs
        .iter()
        .filter_map(|addr| permanent_refusal(table, *addr));
    2 * refusals.count() > addrs.len()
}
