//! The contact points, and the addresses that each of them last resolved to.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::interface::ContactPoint;
use phalanx_common::Timestamp;

#[derive(Debug, Default)]
pub(super) struct Contacts {
    /// In the order that the application gave them.
    points: Vec<ContactPoint>,
    rows: BTreeMap<ContactPoint, Contact>,
}

#[derive(Debug, Default)]
pub(super) struct Contact {
    /// The result of the last successful lookup.
    pub(super) addrs: Vec<SocketAddr>,
    /// Whether partition healing will dial one of the addresses once the next lookup returns.
    pub(super) is_chosen: bool,
    pub(super) lookup: Lookup,
}

/// The state of a contact point's lookups while bootstrapping.
#[derive(Debug, Default)]
pub(super) struct Lookup {
    /// Whether a lookup has returned in the current round.
    pub(super) is_answered: bool,
    /// When the addresses were last confirmed, or `None` if they aren't to be dialed.
    pub(super) resolved_at: Option<Timestamp>,
}

impl Contacts {
    /// Replaces the contact points. The addresses of a removed contact point are forgotten, since
    /// they may be reassigned to another cluster.
    pub(super) fn set(&mut self, points: &[ContactPoint]) {
        self.points = points.to_vec();
        self.points.dedup();
        let mut previous = std::mem::take(&mut self.rows);
        for point in points {
            let contact = || previous.remove(point).unwrap_or_default();
            self.rows.entry(point.clone()).or_insert_with(contact);
        }
    }

    pub(super) fn get_mut(&mut self, point: &ContactPoint) -> Option<&mut Contact> {
        self.rows.get_mut(point)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&ContactPoint, &mut Contact)> {
        self.rows.iter_mut()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ContactPoint, &Contact)> {
        self.rows.iter()
    }

    /// Returns the number of distinct contact points.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn points(&self) -> &[ContactPoint] {
        &self.points
    }

    pub(super) fn contains(&self, point: &ContactPoint) -> bool {
        self.rows.contains_key(point)
    }

    /// Returns a contact point that last resolved to `addr`.
    pub(super) fn point_at(&self, addr: SocketAddr) -> Option<&ContactPoint> {
        let mut contacts = self.iter();
        Some(contacts.find(|(_, it)| it.addrs.contains(&addr))?.0)
    }
}

impl Contact {
    /// Records the result of a lookup, unless it failed.
    pub(super) fn update(&mut self, addrs: &[SocketAddr]) {
        if !addrs.is_empty() {
            addrs.clone_into(&mut self.addrs);
        }
    }

    /// Returns the addresses that bootstrapping dials, which is none if the lookups are failing.
    pub(super) fn listed(&self) -> &[SocketAddr] {
        match self.lookup.resolved_at {
            Some(_) => &self.addrs,
            None => &[],
        }
    }
}
