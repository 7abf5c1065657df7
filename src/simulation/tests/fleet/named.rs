//! Episodes that only end well if the contact points are complete, and tests of that setting.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use super::episodes::NOTICE_TIME;
use super::workers::{DNS_LAG, Fleet, Setup, TOLERANCE, Verdict};
use super::{check, started};
use crate::engine::options::plain_options;
use crate::tests::{assert_scenario_passes, secs};
use crate::{FaultEffect, NodeId};
use phalanx_protocol::Reachability::{Connected, CutOff};
use phalanx_protocol::{Awaited, ContactPoint, Event};
use phalanx_test_support::seeds;

/// How long a stop may last once the name is right.
const RESUME_TIME: Duration = secs(180);

impl Fleet {
    /// Powers off the larger side for good.
    pub(super) fn lose_most(&mut self) -> Verdict {
        self.choose_minority();
        self.vanish_majority()?;
        // The name is right after its lag, and two minutes must pass from then.
        self.expect_minority_stopped(secs(100))?;
        self.rejoin_within(DNS_LAG.remove_after + RESUME_TIME - secs(100) - NOTICE_TIME)
    }

    fn vanish_majority(&mut self) -> Verdict {
        self.note(format!("Vanish {} at once", self.workers.len()));
        for node in std::mem::take(&mut self.workers) {
            self.network.vanish(node);
        }
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)
    }

    /// Kills the larger side after it has hung, which resets its connections like a firewall.
    pub(super) fn hang_and_kill_most(&mut self) -> Verdict {
        self.choose_minority();
        let hung = std::mem::take(&mut self.workers);
        self.note(format!("{} hang and are killed", hung.len()));
        for node in &hung {
            self.network.pause(*node);
        }
        self.run_for(secs(6))?;
        for node in hung {
            self.network.crash(node);
        }
        self.run_for(NOTICE_TIME)?;
        self.rejoin_within(DNS_LAG.remove_after + RESUME_TIME - NOTICE_TIME)
    }

    /// Restarts or replaces every worker in a minority, so that none remembers the other side.
    pub(super) fn replace_minority(&mut self) -> Verdict {
        self.choose_minority();
        let is_restart = self.one_in(2);
        let successors = if is_restart {
            self.away.clone()
        } else {
            let count = self.away.len();
            (0..count).map(|_| self.add_worker(&[])).collect()
        };
        let cut = self.cut_with(&successors);
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)?;
        self.note(format!("replace them, restart: {is_restart}"));
        for node in std::mem::replace(&mut self.away, successors.clone()) {
            self.network.crash(node);
        }
        for node in successors {
            self.network.start(node);
        }
        self.expect_minority_stopped(RESUME_TIME)?;
        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(TOLERANCE)
    }

    /// Gives the minority a fixed answer in place of the name.
    fn list_for_minority(&mut self, numbers: Range<u32>) {
        let contacts: Vec<_> = numbers.map(|number| address(number).into()).collect();
        for node in self.away.clone() {
            self.network
                .command(node, |core, now| core.join(now, &contacts));
        }
    }

    /// Cuts off the first `count` workers.
    fn cut_first(&mut self, count: usize) -> Verdict {
        self.away = self.workers.drain(..count).collect();
        self.cut(FaultEffect::Cut);
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)
    }
}

fn address(number: u32) -> SocketAddr {
    plain_options(number).local.advertised
}

#[test]
fn survivors_resume_once_lost_hosts_are_unlisted() {
    for len in [2, 5, 12] {
        check(Setup::of(len).complete(), Fleet::lose_most);
    }
}

/// A lone survivor is still declaring the others dead by the time that the name is right.
#[test]
fn sole_survivor_of_hundred_resumes_in_time() {
    check(Setup::of(100).complete(), |fleet| {
        fleet.away = fleet.draw(1);
        fleet.vanish_majority()?;
        fleet.rejoin_within(DNS_LAG.remove_after + RESUME_TIME - NOTICE_TIME)?;
        fleet.expect_for(secs(900), &fleet.workers.clone(), true)
    });
}

#[test]
fn resuming_is_reported_once() {
    check(Setup::of(3).complete(), |fleet| {
        fleet.away = fleet.draw(1);
        let survivor = fleet.away[0];
        fleet.network.take_events(survivor);
        fleet.vanish_majority()?;
        fleet.run_for(secs(500))?;
        let events = fleet.network.take_events(survivor).into_iter();
        let unlisted = events.filter_map(|(_, event)| match event {
            Event::MembersUnlisted { members, .. } => Some(members.len()),
            _ => None,
        });
        assert_eq!(Vec::from_iter(unlisted), [2]);
        Ok(())
    });
}

#[test]
fn survivors_resume_after_hung_processes_are_killed() {
    check(Setup::of(12).complete(), Fleet::hang_and_kill_most);
}

#[test]
fn survivors_stay_cut_off_without_the_setting() {
    check(Setup::of(5), |fleet| {
        fleet.choose_minority();
        fleet.vanish_majority()?;
        for node in fleet.away.clone() {
            let name = "workers:26502".parse().unwrap();
            fleet
                .network
                .command(node, |core, now| core.join(now, &[name]));
        }
        fleet.expect_minority_stopped(secs(400))
    });
}

#[test]
fn replaced_minority_stays_stopped() {
    for len in [2, 3, 8] {
        check(Setup::of(len).complete(), Fleet::replace_minority);
    }
}

#[test]
fn minority_only_resumes_if_exactly_its_side_is_listed() {
    for listed in [0..7, 3..7, 0..4, 0..2] {
        check(Setup::of(7).complete(), |fleet| {
            fleet.cut_first(3)?;
            fleet.list_for_minority(listed.clone());
            fleet.expect_minority_stopped(secs(300))
        });
    }
    check(Setup::of(7).complete(), |fleet| {
        fleet.cut_first(3)?;
        fleet.list_for_minority(0..3);
        fleet.expect_minority_stopped(secs(100))?;
        fleet.expect_within(secs(60), &fleet.away.clone(), Connected)
    });
}

/// A name that lags behind a scale-out lists only the first workers for a while.
#[test]
fn answers_from_before_the_stop_do_not_count() {
    check(Setup::of(7).complete(), |fleet| {
        fleet.away = fleet.workers[..3].to_vec();
        fleet.list_for_minority(0..3);
        fleet.away.clear();
        fleet.run_for(secs(300))?;
        fleet.cut_first(3)?;
        fleet.expect_minority_stopped(secs(100))
    });
}

#[test]
fn failed_lookups_do_not_count() {
    check(Setup::of(5).complete(), |fleet| {
        fleet.choose_minority();
        fleet.network.world.dns = None;
        fleet.vanish_majority()?;
        fleet.expect_minority_stopped(secs(300))?;
        fleet.network.world.dns = Some(DNS_LAG);
        fleet.expect_minority_stopped(secs(90))?;
        fleet.rejoin_within(RESUME_TIME - secs(90))
    });
}

#[test]
fn new_process_names_the_addresses_it_awaits() {
    let mut fleet = started(1, Setup::of(3).complete());
    fleet.cut_first(1).unwrap();
    fleet.network.restart(NodeId(0));
    fleet.expect_minority_stopped(secs(30)).unwrap();
    let wait = fleet.network.membership(NodeId(0)).unwrap().awaited();
    let awaited = [1, 2].map(|number| ContactPoint::from(address(number)));
    assert_eq!(wait, Some(Awaited::Listed(awaited.to_vec())));
}

#[test]
fn unresolved_name_keeps_restarted_minority_stopped() {
    check(Setup::of(5).complete(), |fleet| {
        fleet.cut_first(2)?;
        fleet.network.world.dns = None;
        let name = "workers:26502".parse().unwrap();
        let contacts = [address(0).into(), address(1).into(), name];
        for node in fleet.away.clone() {
            fleet.network.restart(node);
            fleet
                .network
                .command(node, |core, now| core.join(now, &contacts));
        }
        fleet.expect_minority_stopped(secs(60))
    });
}

/// The majority runs at addresses from which other members have left.
#[test]
fn reused_addresses_do_not_let_minority_resume() {
    let text = "
duration: 350s
nodes:
  dns: {add_after: 2s, remove_after: 10s}
  config: {zeebe.gateway.cluster.contactPointsComplete: true}
  groups:
    - {name: old, count: 5, role: gateway}
    - {name: new, count: 3, role: gateway, start: {later: true}}
timeline:
  - {at: 30s, leave: n3}
  - {at: 33s, readdress: {node: n6, to: n3}}
  - {at: 40s, leave: n4}
  - {at: 43s, readdress: {node: n7, to: n4}}
  - {at: 50s, leave: n5}
  - {at: 53s, readdress: {node: n8, to: n5}}
  - {id: split, at: 100s, cut: {a: n1..n2, b: n6..n8}}
expect:
  always:
    - {reachability: {who: n6..n8, as: connected}, from: split.start}
    - {reachability: {who: n1..n2, as: cut_off}, from: split.start + 15s}
";
    assert_scenario_passes(text, seeds(1..=10));
}
