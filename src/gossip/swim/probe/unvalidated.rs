//! [`UnvalidatedMembers`] has the live members whose address this node has not validated yet, and
//! decides when to ping them.
//!
//! Each holder of a certificate can create Sybil members, and give them the addresses of others.
//! For this reason, a member counts as *validated* only when this node itself has a proof that it
//! is at its address. The proof is an ack to a ping, or an authenticated connection to that
//! address. The ping is a datagram with a nonce, which only a receiver at that address learns.
//!
//! The application sees the members that are not validated yet, and this node forwards updates
//! about them. But they are not in the [`ProbeOrder`](super::order::ProbeOrder), so they get no
//! gossip and no sync. If they do not ack, this node draws no conclusion about its own health or
//! about others. It checks accusations of them like any others.
//!
//! ```text
//! learned    P      T        2T            4T                        doubled each time
//!   |- ping ---|- ping -|- ping --|- ping -----|- probe ----------------|- probe ...
//!                                                through relays, and over a connection
//! ```
//!
//! If the probe fails too, this node declares the member dead at once, and does not gossip this. If
//! a relay reaches the member, the member stays, because only the path from this node may be
//! broken. This probe is the member's only chance, so it has many more relays than others.
//!
//! If the member pings this node, this node pings it back at once. So two nodes that have learned
//! of each other validate each other within a round trip.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use foldhash::HashMap;

use super::in_flight::ProbeCause;
use super::pings::PingPurpose;
use super::prober::{ProbeHandler, Prober};
use crate::swim::SwimConfig;
use crate::swim::state::index::MemberIndex;
use phalanx_time::Timestamp;

/// The number of pings before the first probe.
const PINGS: u32 = 4;
/// The most first probes that begin in one probe interval.
const PROBES_MAX: u32 = 8;
/// The most times that the pause between two steps doubles.
const DOUBLINGS_MAX: u32 = 6;

/// The live members whose address this node has not validated.
#[derive(Debug, Default)]
pub(crate) struct UnvalidatedMembers {
    /// It is never iterated.
    waiting: HashMap<MemberIndex, UnvalidatedMember>,
    /// The next step of each member.
    due: BTreeSet<(Timestamp, MemberIndex)>,
    /// The earliest time for another first probe.
    probes_from: Timestamp,
}

#[derive(Debug)]
struct UnvalidatedMember {
    /// The address of the member. A proof is valid for one address only.
    addr: SocketAddr,
    /// The nonce of the last ping.
    nonce: Option<u64>,
    steps: u32,
    next_at: Timestamp,
    pinged_at: Option<Timestamp>,
}

/// The next step of an address validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressValidationStep {
    /// Ping it.
    Ping,
    /// Probe it like any other member.
    Probe,
}

impl UnvalidatedMembers {
    /// Starts to ping a member at this time, unless this node does so already at the same address.
    pub(crate) fn insert(&mut self, at: Timestamp, index: MemberIndex, addr: SocketAddr) {
        let existing = self.waiting.get(&index);
        if existing.is_some_and(|existing| existing.addr == addr) {
            return;
        }
        self.remove(index);
        let entry = UnvalidatedMember {
            addr,
            nonce: None,
            steps: 0,
            next_at: at,
            pinged_at: None,
        };
        self.due.insert((at, index));
        self.waiting.insert(index, entry);
    }

    /// Removes a member that is validated or no longer live.
    pub(crate) fn remove(&mut self, index: MemberIndex) {
        if let Some(entry) = self.waiting.remove(&index) {
            self.due.remove(&(entry.next_at, index));
            if self.due.is_empty() {
                // This frees the memory of a large join wave.
                self.waiting = HashMap::default();
            }
        }
    }

    /// Returns whether to ping back a member that has pinged this node. That is the case if the
    /// member is not validated yet and was not pinged within the last probe timeout.
    pub(crate) fn should_ping_back(
        &mut self,
        now: Timestamp,
        config: &SwimConfig,
        index: MemberIndex,
    ) -> bool {
        let Some(entry) = self.waiting.get_mut(&index) else {
            return false;
        };
        let is_late = |pinged_at: Timestamp| now >= pinged_at + config.probe_timeout;
        let is_due = entry.pinged_at.is_none_or(is_late);
        if is_due {
            entry.pinged_at = Some(now);
        }
        is_due
    }

    /// Runs the next step that is due by `now`.
    pub(crate) fn step(
        &mut self,
        now: Timestamp,
        config: &SwimConfig,
    ) -> Option<(MemberIndex, AddressValidationStep)> {
        let &(at, index) = self.due.first().filter(|(at, _)| *at <= now)?;
        let interval = config.effective_probe_interval();
        let entry = self.waiting.get_mut(&index)?;
        entry.steps += 1;
        entry.next_at = match entry.steps {
            1 => now + config.probe_timeout,
            steps => now + interval * (1 << (steps - 2).min(DOUBLINGS_MAX)),
        };
        if entry.steps == PINGS {
            entry.next_at = entry.next_at.max(self.probes_from);
            self.probes_from = entry.next_at + interval / PROBES_MAX;
        }
        self.due.remove(&(at, index));
        self.due.insert((entry.next_at, index));
        if entry.steps > PINGS {
            return Some((index, AddressValidationStep::Probe));
        }
        entry.pinged_at = Some(now);
        Some((index, AddressValidationStep::Ping))
    }

    /// Returns the members in the order of their rows.
    pub(crate) fn members(&self) -> impl Iterator<Item = MemberIndex> {
        let members: BTreeSet<_> = self.due.iter().map(|(_, index)| *index).collect();
        members.into_iter()
    }

    /// Returns the member with the most failed validation steps. It is evicted if the member table
    /// is full.
    pub(crate) fn eviction_candidate(&self) -> Option<MemberIndex> {
        self.due
            .iter()
            .map(|(_, index)| *index)
            .max_by_key(|index| (self.waiting[index].steps, *index))
    }

    /// Returns when the next step is due.
    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.due.first().map(|(at, _)| *at)
    }
}

impl ProbeHandler<'_> {
    /// Enrolls a member after a change. A validated member goes into the probe order, and any other
    /// live member starts address validation.
    pub(crate) fn enroll(&mut self, index: MemberIndex) {
        let now = self.now;
        let view = self.sender.view;
        let member = view.members.member(index);
        if member.is_validated() || !member.state().is_live() {
            self.prober.unvalidated.remove(index);
        }
        if !member.state().is_live() {
            return;
        }
        if member.is_validated() {
            if self.order.is_empty() {
                self.prober.schedule_first(now, self.sender.context);
            }
            self.order.insert(&mut self.sender.context.rng, index);
        } else if !view.local.has_left() {
            // A node without validated members is joining, and the others do not know it yet. So it
            // waits until they have learned of it and ping it.
            let at = if self.order.is_empty() {
                now + self.sender.context.config.effective_probe_interval()
            } else {
                now
            };
            let addr = member.record().addr;
            self.prober.unvalidated.insert(at, index, addr);
        }
    }

    /// Runs all validation steps that are due.
    pub(crate) fn advance_validation(&mut self) {
        let now = self.now;
        while let config = &self.sender.context.config
            && let Some((index, step)) = self.prober.unvalidated.step(now, config)
        {
            match step {
                AddressValidationStep::Ping => self.send_validation_ping(index),
                AddressValidationStep::Probe => {
                    self.probe_out_of_turn(index, ProbeCause::Validation)
                }
            }
        }
    }

    /// Pings back an unvalidated member that has pinged this node.
    pub(crate) fn ping_back(&mut self, from: MemberIndex) {
        let config = &self.sender.context.config;
        let is_validated = self.sender.view.members.member(from).is_validated();
        if !is_validated
            && self
                .prober
                .unvalidated
                .should_ping_back(self.now, config, from)
        {
            self.send_validation_ping(from);
        }
    }

    fn send_validation_ping(&mut self, index: MemberIndex) {
        let view = self.sender.view;
        let record = view.members.member(index).record();
        // Without UDP, the ping goes over a connection, which the member may have opened from
        // anywhere. So its ack proves nothing, and a dial to the address validates such a member.
        let purpose = if view.local.member().record().udp && record.udp {
            PingPurpose::Validation(record.addr)
        } else {
            PingPurpose::Check
        };
        let Prober {
            pings, unvalidated, ..
        } = &mut *self.prober;
        let Some(entry) = unvalidated.waiting.get_mut(&index) else {
            return;
        };
        // A member can cause a ping in each probe timeout. They share a nonce while it is not
        // acked, so that the member cannot fill the table. But a nonce that validates the address
        // must never go over a connection, even if the member has given up UDP since.
        let is_same = |nonce: &u64| pings.get(*nonce).is_some_and(|it| it.purpose == purpose);
        let nonce = entry.nonce.filter(is_same);
        let nonce = nonce.unwrap_or_else(|| pings.insert(self.now, index, purpose));
        entry.nonce = Some(nonce);
        self.sender.ping(index, nonce);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: MemberIndex = MemberIndex(1);

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    fn waiting() -> UnvalidatedMembers {
        let mut unvalidated = UnvalidatedMembers::default();
        unvalidated.insert(Timestamp::ZERO, MEMBER, addr(1));
        unvalidated
    }

    #[test]
    fn unconfirmed_address_is_pinged_with_exponential_backoff() {
        let mut unvalidated = waiting();
        let config = SwimConfig::lan();
        let mut steps = Vec::new();
        for _ in 0..8 {
            let now = unvalidated.next_timeout().unwrap();
            let (_, step) = unvalidated.step(now, &config).unwrap();
            steps.push((now.as_millis(), step));
        }
        let pings = [0, 100, 1_100, 3_100].map(|at| (at, AddressValidationStep::Ping));
        assert_eq!(steps[..4], pings);
        let probes = [7_100, 15_100, 31_100, 63_100].map(|at| (at, AddressValidationStep::Probe));
        assert_eq!(steps[4..], probes);
        unvalidated.remove(MEMBER);
        assert_eq!(unvalidated.next_timeout(), None);
    }

    #[test]
    fn return_pings_to_unconfirmed_address_are_rate_limited() {
        let mut unvalidated = waiting();
        let config = SwimConfig::lan();
        let millis = Timestamp::from_millis;
        assert!(unvalidated.should_ping_back(millis(5), &config, MEMBER));
        assert!(!unvalidated.should_ping_back(millis(6), &config, MEMBER));
        assert!(unvalidated.should_ping_back(millis(105), &config, MEMBER));
        assert!(!unvalidated.should_ping_back(millis(105), &config, MemberIndex(2)));
    }

    #[test]
    fn probes_of_unconfirmed_addresses_are_rate_limited() {
        let mut unvalidated = UnvalidatedMembers::default();
        let config = SwimConfig::lan();
        for row in 0..50 {
            unvalidated.insert(Timestamp::ZERO, MemberIndex(row), addr(1));
        }
        let mut probes = 0;
        while let Some(at) = unvalidated
            .next_timeout()
            .filter(|at| at.as_millis() <= 8_000)
        {
            let (_, step) = unvalidated.step(at, &config).unwrap();
            probes += u32::from(step == AddressValidationStep::Probe);
        }
        assert_eq!(probes, PROBES_MAX);
    }
}
