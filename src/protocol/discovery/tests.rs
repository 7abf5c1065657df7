//! Tests for bootstrapping, with scripted lookups and dials.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rand::SeedableRng;
use rand_pcg::Pcg64;

use super::bootstrap::{Bootstrap, BootstrapStep, Stage};
use super::contacts::Contacts;
use super::outcome::{ContactFailure, ContactOutcome, RefusalEffect};
use super::table::AddressTable;
use super::verdict::Verdict;
use crate::interface::{ContactPoint, Refusal};
use phalanx_common::{RefusalCode, Timestamp};

const NOW: Timestamp = Timestamp::from_secs(100);
const SECOND: Duration = Duration::from_secs(1);

struct Search {
    now: Timestamp,
    bootstrap: Bootstrap,
    contacts: Contacts,
    table: AddressTable,
    /// What each name resolves to. The lookup of a missing name never returns.
    dns: BTreeMap<ContactPoint, Vec<SocketAddr>>,
    members: Vec<SocketAddr>,
    verdicts: Vec<Verdict>,
    lookups: usize,
}

impl Search {
    /// Starts with one contact point per list of ports. Port 1 is the node itself.
    fn start(points: &[&[u16]]) -> Self {
        let names: Vec<_> = (0..points.len()).map(name).collect();
        let mut rng = Pcg64::seed_from_u64(3);
        let mut contacts = Contacts::default();
        contacts.set(&names);
        let addrs = points
            .iter()
            .map(|it| it.iter().copied().map(addr).collect());
        Self {
            now: NOW,
            bootstrap: Bootstrap::new(NOW, addr(1), &mut rng),
            contacts,
            table: AddressTable::default(),
            dns: names.into_iter().zip(addrs).collect(),
            members: Vec::new(),
            verdicts: Vec::new(),
            lookups: 0,
        }
    }

    /// Carries out the steps that are due, and returns the addresses to dial.
    fn poll(&mut self) -> Vec<SocketAddr> {
        let mut dialed = Vec::new();
        while self.verdicts.last() != Some(&Verdict::Joined) {
            let Self {
                now,
                bootstrap,
                contacts,
                table,
                ..
            } = self;
            let is_member = |addr| self.members.contains(&addr);
            match bootstrap.poll(*now, contacts, table, is_member) {
                Some(BootstrapStep::Resolve(points)) => {
                    points.iter().for_each(|it| self.resolve(it))
                }
                Some(BootstrapStep::Dial(addrs)) => dialed.extend(addrs),
                Some(BootstrapStep::Conclude(verdict)) => self.verdicts.push(verdict),
                None => break,
            }
        }
        dialed
    }

    fn poll_after(&mut self, delay: Duration) -> Vec<SocketAddr> {
        self.now += delay;
        self.poll()
    }

    fn resolve(&mut self, point: &ContactPoint) {
        self.lookups += 1;
        let Some(addrs) = self.dns.get(point) else {
            return;
        };
        let contact = self.contacts.get_mut(point).unwrap();
        self.bootstrap
            .handle_resolved(self.now, &mut self.table, contact, addrs);
    }

    fn failures(&self) -> BTreeMap<SocketAddr, ContactFailure> {
        self.bootstrap.failures(&self.contacts, &self.table)
    }

    fn progress(&mut self, addr: SocketAddr, stage: Stage) {
        self.bootstrap.handle_progress(self.now, addr, stage);
    }

    fn answer(&mut self, addr: SocketAddr, outcome: ContactOutcome) {
        self.bootstrap
            .handle_outcome(self.now, &mut self.table, addr, outcome);
    }

    /// Runs for `duration`, and returns when each port was dialed. Dials to any port that has no
    /// outcome stay silent.
    fn run(
        &mut self,
        duration: Duration,
        outcomes: &[(u16, ContactOutcome)],
    ) -> Vec<(u16, Duration)> {
        let end = self.now + duration;
        let mut dials = Vec::new();
        while self.verdicts.last() != Some(&Verdict::Joined) && self.bootstrap.next_timeout() <= end
        {
            self.now = self.now.max(self.bootstrap.next_timeout());
            for addr in self.poll() {
                dials.push((addr.port(), self.now.saturating_since(NOW)));
                if let Some((_, outcome)) = outcomes.iter().find(|it| it.0 == addr.port()) {
                    self.answer(addr, outcome.clone());
                }
            }
        }
        self.now = end;
        dials
    }

    /// Answers the first round's dials, and returns its verdict.
    fn end(&mut self, outcomes: &[(u16, ContactOutcome)]) -> Option<Verdict> {
        let mut dials = self.run(Duration::ZERO, outcomes);
        dials.sort_unstable();
        let expected = outcomes.iter().map(|it| it.0);
        assert!(dials.iter().map(|it| it.0).eq(expected), "{dials:?}");
        self.verdicts.pop()
    }
}

fn name(n: usize) -> ContactPoint {
    ContactPoint {
        host: format!("host-{n}"),
        port: 9,
    }
}

/// Ports of 600 or more are on an IPv6 address.
fn addr(port: u16) -> SocketAddr {
    match port {
        ..600 => SocketAddr::from(([10, 0, 0, 1], port)),
        _ => SocketAddr::from(([0xfd00, 0, 0, 0, 0, 0, 0, 1], port)),
    }
}

fn refusal(port: u16) -> Refusal {
    Refusal::by_peer(addr(port), RefusalCode::SecurityMismatch)
}

fn refused(port: u16, effect: RefusalEffect) -> (u16, ContactOutcome) {
    (
        port,
        ContactOutcome::Refused(Box::new(refusal(port)), effect),
    )
}

#[test]
fn majority_counts_each_contact_point_once() {
    let no = |port| refused(port, RefusalEffect::Permanent);
    let later = |port| refused(port, RefusalEffect::Transient);
    let down = |port| (port, ContactOutcome::Unreachable);
    let own = |port| (port, ContactOutcome::OwnAddress);
    type Row<'a> = (&'a str, &'a [&'a [u16]], &'a [(u16, ContactOutcome)], bool);
    #[rustfmt::skip]
        let rows: [Row<'_>; 18] = [
            ("the only one", &[&[2]], &[no(2)], true),
            ("one beside this node", &[&[1], &[2]], &[no(2)], false),
            ("one beside this node's alias", &[&[2], &[3]], &[no(2), own(3)], false),
            ("one of two", &[&[2], &[3]], &[no(2), down(3)], false),
            ("one permanently", &[&[2], &[3]], &[no(2), later(3)], false),
            ("two beside this node", &[&[1], &[2], &[3]], &[no(2), no(3)], true),
            ("two of three", &[&[2], &[3], &[4]], &[no(2), no(3), down(4)], true),
            ("two beside two unknown names", &[&[2], &[3], &[], &[]], &[no(2), no(3)], false),
            ("this node twice", &[&[1], &[2], &[3], &[4]], &[no(2), no(3), own(4)], true),
            ("one under two names", &[&[1], &[2], &[2]], &[no(2)], false),
            ("one by name and address", &[&[1], &[2], &[2, 602]], &[no(2), no(602)], false),
            ("one with two addresses", &[&[1], &[2, 3]], &[no(2), no(3)], false),
            ("most of a service", &[&[1, 2, 3]], &[no(2), no(3)], true),
            ("half of a service", &[&[2, 3]], &[no(2), down(3)], false),
            ("half of a dual-stack service", &[&[1, 2, 601, 602]], &[no(2), own(601), no(602)], false),
            ("a dual-stack name on IPv4", &[&[2, 602]], &[no(2), down(602)], true),
            ("an IPv6 name", &[&[602]], &[no(602)], true),
            ("overlapping names", &[&[2], &[3], &[2, 3], &[1]], &[no(2), no(3)], false),
        ];
    for (case, points, outcomes, is_majority) in rows {
        let expected = if is_majority {
            let last = outcomes.iter().rfind(|it| **it == no(it.0)).unwrap();
            Verdict::RefusedByMajority(refusal(last.0))
        } else {
            Verdict::Refused
        };
        let result = Search::start(points).end(outcomes);
        assert_eq!(result, Some(expected), "{case}");
    }
}

#[test]
fn round_result_follows_most_significant_outcome() {
    use ContactOutcome::{Busy, Done, Leaving, OwnAddress, Unreachable};
    use Verdict::{Joined, Postponed, Refused, Tolerated};
    let [permanent, transient, tolerated] = [
        RefusalEffect::Permanent,
        RefusalEffect::Transient,
        RefusalEffect::Tolerated,
    ]
    .map(|effect| refused(2, effect).1);
    for (first, second, expected) in [
        (permanent.clone(), Done, Joined),
        (permanent.clone(), Busy(Duration::ZERO), Refused),
        (permanent, tolerated.clone(), Refused),
        (transient.clone(), transient, Refused),
        (tolerated.clone(), Busy(Duration::ZERO), Postponed),
        (OwnAddress, Leaving, Postponed),
        (tolerated.clone(), tolerated.clone(), Tolerated),
        (tolerated, Unreachable, Tolerated),
        (OwnAddress, Unreachable, Verdict::Unreachable),
        (OwnAddress, OwnAddress, Joined),
    ] {
        let outcomes = [(2, first), (3, second)];
        let result = Search::start(&[&[2], &[3]]).end(&outcomes);
        assert_eq!(result, Some(expected), "{outcomes:?}");
    }
    let unresolved = Search::start(&[&[1], &[]]).end(&[]);
    assert_eq!(unresolved, Some(Verdict::Unreachable));
}

#[test]
fn failures_are_visible_before_round_ends() {
    let mut search = Search::start(&[&[2], &[3]]);
    let effect = RefusalEffect::Permanent;
    search.run(Duration::ZERO, &[refused(2, effect)]);
    let mut expected = BTreeMap::from([(addr(2), ContactFailure::Refused(refusal(2), effect))]);
    assert_eq!(search.failures(), expected);

    search.poll_after(SECOND);
    expected.insert(addr(3), ContactFailure::Unreachable);
    assert_eq!(search.failures(), expected);
    assert_eq!(search.verdicts, []);

    search.answer(addr(3), ContactOutcome::Done);
    search.poll();
    expected.remove(&addr(3));
    assert_eq!(search.failures(), expected);
}

#[test]
fn own_address_alone_counts_as_joined() {
    assert_eq!(Search::start(&[&[1]]).end(&[]), Some(Verdict::Joined));
}

#[test]
fn own_dual_stack_name_is_not_a_failure() {
    for (ports, failures) in [
        (&[1, 601][..], 0),
        (&[1, 2], 1),
        (&[2, 601], 2),
        (&[1, 2, 601], 2),
    ] {
        let mut search = Search::start(&[ports]);
        let others = ports.iter().filter(|port| **port != 1);
        let outcomes: Vec<_> = others
            .map(|port| (*port, ContactOutcome::Unreachable))
            .collect();
        assert_eq!(search.end(&outcomes), Some(Verdict::Unreachable));
        assert_eq!(search.failures().len(), failures, "{ports:?}");
    }
}

#[test]
fn bootstrap_dials_one_address_at_a_time_after_joining() {
    let mut search = Search::start(&[&[2, 3, 4, 5, 6, 7]]);
    let dialed = search.poll();
    assert_eq!(dialed.len(), 3);
    for (addr, expected) in dialed.into_iter().zip([0, 0, 1]) {
        search.answer(addr, ContactOutcome::Done);
        assert_eq!(search.poll().len(), expected);
    }
}

#[test]
fn round_ends_at_first_known_member() {
    let ports: Vec<_> = (2..200).collect();
    let mut search = Search::start(&[&ports]);
    let [first] = search.poll()[..] else {
        panic!("one address should be dialed");
    };
    search.members = ports[..190].iter().copied().map(addr).collect();
    search.answer(first, ContactOutcome::Done);
    assert_eq!(search.poll(), []);
    assert_eq!(search.verdicts, [Verdict::Joined]);
}

#[test]
fn only_silent_dials_make_room() {
    let ports: Vec<_> = (2..66).collect();
    for (stage, expected) in [
        (Stage::Silent, [3, 6, 12, 24, 19, 0]),
        (Stage::Answered, [3, 0, 0, 0, 0, 0]),
        (Stage::Joining, [3, 0, 0, 0, 0, 0]),
    ] {
        let mut search = Search::start(&[&ports]);
        let counts = [0, 1, 1, 1, 1, 1].map(|seconds| {
            let dialed = search.poll_after(SECOND * seconds);
            for addr in &dialed {
                search.progress(*addr, stage);
            }
            dialed.len()
        });
        assert_eq!(counts, expected);
    }
}

#[test]
fn long_list_starts_with_one_dial() {
    let ports: Vec<_> = (2..200).collect();
    let mut search = Search::start(&[&ports]);
    let counts = [0, 1, 1, 1, 1, 1, 1, 1].map(|seconds| search.poll_after(SECOND * seconds).len());
    assert_eq!(counts, [1, 2, 4, 8, 16, 32, 1, 0]);
}

#[test]
fn long_list_is_retried_at_a_steady_pace() {
    let ports: Vec<_> = (2..1_002).collect();
    let outcomes: Vec<_> = ports
        .iter()
        .map(|it| (*it, ContactOutcome::Unreachable))
        .collect();
    for points in [ports.chunks(1).collect(), vec![&ports[..]]] {
        let mut search = Search::start(&points);
        assert_eq!(search.run(Duration::ZERO, &outcomes).len(), ports.len());
        assert_eq!(search.verdicts, [Verdict::Unreachable]);
        search.run(SECOND * 2, &outcomes);

        search.lookups = 0;
        let mut retried = BTreeSet::new();
        for _ in 0..32 {
            let dials = search.run(SECOND * 2, &outcomes);
            assert!((32..=64).contains(&dials.len()), "{} dials", dials.len());
            retried.extend(dials.iter().map(|it| it.0));
        }
        assert!(search.lookups <= 32 * 64, "{} lookups", search.lookups);
        assert_eq!((retried.len(), search.failures().len()), (1_000, 1_000));
    }
}

#[test]
fn starved_node_does_not_mistake_its_own_delay_for_silence() {
    let ports: Vec<_> = (2..66).collect();
    let mut search = Search::start(&[&ports]);
    let counts = [(0, false), (3, true), (3, true), (1, false)].map(|(seconds, is_late)| {
        search.now += SECOND * seconds;
        if is_late {
            search.bootstrap.handle_late_wake(search.now);
        }
        search.poll().len()
    });
    assert_eq!(counts, [3, 0, 0, 6]);
}

#[test]
fn frozen_contact_points_delay_neither_other_dials_nor_readiness() {
    let mut search = Search::start(&[&[2, 3, 4, 5, 6]]);
    let [first, second, down] = search.poll()[..] else {
        panic!("three addresses should be dialed");
    };
    search.progress(first, Stage::Answered);
    search.progress(second, Stage::Answered);
    search.answer(down, ContactOutcome::Unreachable);
    let [running] = search.poll()[..] else {
        panic!("another address should be dialed");
    };
    search.answer(running, ContactOutcome::Done);
    assert!(search.bootstrap.expects_answer());
    assert_eq!(search.poll_after(SECOND), []);
    assert!(!search.bootstrap.expects_answer());
}

/// Returns a search that has joined through port 2, while its dial to port 3 is still silent.
fn joined_with_silent_dial() -> Search {
    let mut search = Search::start(&[&[2], &[3]]);
    search.run(SECOND, &[]);
    assert!(search.bootstrap.is_searching());
    search.answer(addr(2), ContactOutcome::Done);
    search
}

#[test]
fn only_answered_dial_prolongs_search_after_join() {
    let mut search = joined_with_silent_dial();
    search.poll();
    assert!(search.verdicts.is_empty() && !search.bootstrap.is_searching());
    search.progress(addr(3), Stage::Answered);
    assert!(search.bootstrap.is_searching());
}

#[test]
fn failed_redial_does_not_undo_join() {
    let mut search = joined_with_silent_dial();
    search.answer(addr(2), ContactOutcome::Unreachable);
    assert!(!search.bootstrap.is_searching());
}

#[test]
fn bootstrap_backoff_doubles_up_to_limit() {
    let mut search = Search::start(&[&[2]]);
    let dials = search.run(SECOND * 60, &[(2, ContactOutcome::Unreachable)]);
    let waits: Vec<_> = dials
        .array_windows()
        .map(|[a, b]| b.1.saturating_sub(a.1).as_millis())
        .collect();
    for (n, millis) in [500, 1_000, 2_000, 4_000, 8_000, 10_000, 10_000]
        .into_iter()
        .enumerate()
    {
        let expected = millis * 3 / 4..=millis * 5 / 4;
        assert!(expected.contains(&waits[n]), "{waits:?}");
    }
}

#[test]
fn only_closed_ports_are_retried_quickly_beside_silent_dial() {
    let mut search = Search::start(&[&[2, 3, 4]]);
    let outcomes = [
        (2, ContactOutcome::Unreachable),
        refused(3, RefusalEffect::Transient),
    ];
    let dials = search.run(SECOND * 10, &outcomes);
    let count = |port| dials.iter().filter(|it| it.0 == port).count();
    assert!(
        count(2) >= 16 && count(3) <= 5 && count(4) == 1,
        "{dials:?}"
    );
}

/// Joins take seconds to fail if a firewall drops the dial-back, so one is always under way.
#[test]
fn overlapping_retries_delay_neither_verdict_nor_readiness() {
    let mut search = Search::start(&[&[2, 3, 4, 5, 6]]);
    let mut joining = std::collections::VecDeque::new();
    for _ in 0..5 {
        for addr in search.poll() {
            search.progress(addr, Stage::Joining);
            joining.push_back(addr);
        }
        search.now += SECOND * 3;
        search.answer(joining.pop_front().unwrap(), ContactOutcome::Unreachable);
    }
    search.poll();
    assert!(!joining.is_empty() && !search.bootstrap.expects_answer());
    assert_eq!(search.verdicts, [Verdict::Unreachable]);
}

#[test]
fn rotating_name_does_not_reset_backoff() {
    let mut search = Search::start(&[&[2]]);
    let outcomes = [2, 3].map(|port| (port, ContactOutcome::Unreachable));
    let mut dials = Vec::new();
    for port in [2, 3].into_iter().cycle().take(60) {
        search.dns.insert(name(0), vec![addr(port)]);
        dials = [dials, search.run(SECOND * 2, &outcomes)].concat();
    }
    let late = dials.iter().filter(|it| it.1 >= SECOND * 60).count();
    assert!((6..=16).contains(&late), "{dials:?}");
}

#[test]
fn refusal_outlasts_one_failed_lookup() {
    let mut search = Search::start(&[&[2]]);
    let outcomes = [refused(2, RefusalEffect::Transient)];
    search.run(SECOND * 20, &outcomes);
    search.dns.insert(name(0), Vec::new());
    search.run(SECOND * 2, &outcomes);
    assert!(search.verdicts.iter().all(|it| *it == Verdict::Refused));
    search.run(SECOND * 5, &outcomes);
    assert_eq!(search.verdicts.last(), Some(&Verdict::Unreachable));
    assert!(search.failures().is_empty());
}

#[test]
fn stale_address_waits_for_next_lookup() {
    let mut search = Search::start(&[&[2]]);
    search.end(&[(2, ContactOutcome::Unreachable)]);
    let dns = std::mem::take(&mut search.dns);
    assert_eq!(search.poll_after(SECOND * 60), []);
    search.dns = dns;
    search.resolve(&name(0));
    assert_eq!(search.poll(), [addr(2)]);
}
