//! Fleets in which only the voters count, whether or not the other workers have the list.

use super::episodes::{NOTICE_TIME, RECOVERY_TIME};
use super::workers::{Fleet, Setup, Stop, TOLERANCE, TOMBSTONE_TTL, Verdict};
use super::{check, started};
use crate::tests::secs;
use crate::{FaultEffect, FaultRule, NodeId};
use phalanx_protocol::Reachability::{Connected, CutOff};

impl Fleet {
    pub(super) fn run_random_episode_with_voters(&mut self) -> Verdict {
        match self.rng.below(11) {
            0..3 => self.cut_off_few_voters(),
            3..6 => self.restart_side_without_voters(),
            6 => self.restart_side_with_voters(),
            7 => self.restart_voters_in_turn(),
            8 => {
                let stop = [Stop::Crash, Stop::Leave, Stop::Vanish][self.rng.below(3)];
                self.stop_most_voters(stop)
            }
            9 => self.grow_isolated_side(),
            _ => self.lose_all_but_voters(),
        }?;
        self.settle()
    }

    fn cut_off_few_voters(&mut self) -> Verdict {
        self.choose_side_without_voters();
        let effect = [FaultEffect::Cut, FaultEffect::Reject][self.rng.below(2)];
        let cut = self.cut(effect);
        self.expect_only_voters_side_connected()?;
        self.expect_within(secs(0), &self.away.clone(), CutOff)?;
        self.expect_minority_stopped(secs(60))?;
        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(RECOVERY_TIME)
    }

    /// Restarts the side that lacks a majority of the voters, possibly before it has noticed.
    ///
    /// A new process without the list can't learn of the voters there, and relies on its peers.
    fn restart_side_without_voters(&mut self) -> Verdict {
        self.choose_side_without_voters();
        let cut = self.cut(FaultEffect::Cut);
        if self.setup.workers_have_list {
            let delay = self.rng.up_to(NOTICE_TIME * 2);
            self.run_for(delay)?;
            self.restart_all(&self.away.clone());
        } else {
            self.expect_only_voters_side_connected()?;
            if self.away.len() > 1 {
                self.restart_in_minority()?;
            }
        }
        self.expect_minority_stopped(secs(150))?;
        self.expect_within(secs(0), &self.workers.clone(), Connected)?;
        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(TOLERANCE)
    }

    fn restart_side_with_voters(&mut self) -> Verdict {
        self.choose_side_without_voters();
        let cut = self.cut(FaultEffect::Cut);
        self.expect_only_voters_side_connected()?;
        self.restart_all(&self.workers.clone());
        self.expect_minority_stopped(secs(60))?;
        self.expect_within(secs(0), &self.workers.clone(), Connected)?;
        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(TOLERANCE)
    }

    /// Starts workers beside an isolated one, which is too slow to have suspected all the voters.
    fn grow_isolated_side(&mut self) -> Verdict {
        let mut voters = self.take_voters();
        self.away = self.draw(1);
        self.workers.append(&mut voters);
        let contacts = self.away.clone();
        let joiners: Vec<_> = (0..9).map(|_| self.add_worker(&contacts)).collect();
        let cut = self.cut_with(&joiners);
        self.expect_only_voters_side_connected()?;
        for node in &joiners {
            self.network.start(*node);
        }
        self.expect_for(secs(45), &contacts, false)?;
        if self.setup.workers_have_list {
            self.expect_for(secs(1), &joiners, false)?;
        }
        self.away.extend(joiners);
        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(TOLERANCE)
    }

    fn restart_voters_in_turn(&mut self) -> Verdict {
        for voter in NodeId::first(self.setup.voters as u32) {
            self.note(format!("{voter:?} leaves and returns"));
            self.workers.retain(|node| *node != voter);
            self.network.leave(voter);
            self.expect_for(secs(10), &self.workers.clone(), true)?;
            self.network.start(voter);
            self.refresh_contacts(voter);
            self.expect_for(secs(10), &self.workers.clone(), true)?;
            self.workers.push(voter);
        }
        Ok(())
    }

    /// Stops at least half the voters for longer than the name and the tombstones remember them.
    fn stop_most_voters(&mut self, stop: Stop) -> Verdict {
        let mut voters = self.take_voters();
        let count = self.pick(voters.len().div_ceil(2), voters.len());
        let stopped: Vec<_> = voters.drain(..count).collect();
        self.away = [std::mem::take(&mut self.workers), voters].concat();
        self.note(format!("{stop:?} {count} voters"));
        for node in &stopped {
            self.stop(*node, stop);
        }
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)?;
        self.expect_minority_stopped(TOMBSTONE_TTL + secs(30))?;
        self.note("start them".to_owned());
        for node in &stopped {
            self.network.start(*node);
            self.refresh_contacts(*node);
        }
        self.away.extend(stopped);
        self.rejoin_within(NOTICE_TIME)
    }

    /// Powers off all workers but the voters and one more.
    fn lose_all_but_voters(&mut self) -> Verdict {
        let mut voters = self.take_voters();
        self.note(format!("Vanish {} at once", self.workers.len() - 1));
        for node in self.draw(self.workers.len() - 1) {
            self.network.vanish(node);
        }
        self.workers.append(&mut voters);
        self.expect_for(secs(90), &self.workers.clone(), true)
    }

    /// Sends away fewer than half the voters, along with any number of the other workers.
    fn choose_side_without_voters(&mut self) {
        let mut voters = self.take_voters();
        let count = self.pick(1, self.workers.len());
        self.away = self.draw(count);
        for _ in 0..self.pick(0, (voters.len() - 1) / 2) {
            let index = self.rng.below(voters.len());
            self.away.push(voters.swap_remove(index));
        }
        self.workers.append(&mut voters);
    }

    /// Runs for the guaranteed time after a partition, by when the other side must have stopped.
    fn expect_only_voters_side_connected(&mut self) -> Verdict {
        self.expect_for(NOTICE_TIME, &self.workers.clone(), true)?;
        self.expect_minority_stopped(secs(1))
    }

    fn restart_all(&mut self, nodes: &[NodeId]) {
        self.note(format!("restart {}", nodes.len()));
        for node in nodes {
            self.network.crash(*node);
        }
        for node in nodes {
            self.network.start(*node);
            self.refresh_contacts(*node);
        }
    }

    fn take_voters(&mut self) -> Vec<NodeId> {
        let count = self.setup.voters;
        let voters = self.workers.extract_if(.., |node| node.index() < count);
        voters.collect()
    }
}

const fn with_voters(len: usize, voters: usize) -> Setup {
    Setup {
        voters,
        ..Setup::of(len)
    }
}

/// Returns a fleet in which only the voters have the list.
const fn following(len: usize, voters: usize) -> Setup {
    Setup {
        workers_have_list: false,
        ..with_voters(len, voters)
    }
}

#[test]
fn side_with_most_voters_stays_connected() {
    for setup in [
        with_voters(8, 3),
        with_voters(20, 5),
        following(6, 3),
        following(20, 4),
    ] {
        check(setup, Fleet::cut_off_few_voters);
    }
}

/// Most of these workers have no connection to at least one voter.
#[test]
#[ignore = "slow without --release"]
fn workers_follow_voters_in_large_fleet() -> Verdict {
    let mut fleet = started(1, following(100, 3));
    let mut voters = fleet.take_voters();
    let joiners = fleet.start_workers(20);
    fleet.run_for(secs(3))?;
    fleet.away = [std::mem::take(&mut fleet.workers), joiners].concat();
    fleet.away.extend(voters.pop());
    fleet.workers = voters;
    fleet.cut(FaultEffect::Cut);
    fleet.expect_only_voters_side_connected()?;
    fleet.expect_minority_stopped(secs(90))
}

#[test]
fn restarted_side_waits_for_its_voters() {
    for setup in [with_voters(11, 3), with_voters(11, 3).complete()] {
        check(setup, Fleet::restart_side_without_voters);
    }
}

#[test]
fn new_workers_do_not_stand_in_for_voters() {
    for setup in [with_voters(24, 3), following(24, 3)] {
        check(setup, Fleet::grow_isolated_side);
    }
}

/// The contact point still lists the voters as alive.
#[test]
fn joiner_is_never_connected_behind_new_partition() {
    for setup in [with_voters(8, 3), following(8, 3)] {
        check(setup, |fleet| {
            fleet.away = fleet.workers.drain(3..).collect();
            let joiner = fleet.add_worker(&fleet.away.clone());
            fleet.cut_with(&[joiner]);
            fleet.network.start(joiner);
            fleet.run_for(secs(1))?;
            fleet.expect_for(secs(30), &[joiner], false)
        });
    }
}

#[test]
fn joiner_hears_from_voters_promptly() {
    for (has_tls, has_udp) in [(false, true), (true, true), (true, false)] {
        let setup = Setup {
            has_tls,
            has_udp,
            ..with_voters(20, 5)
        };
        check(setup, |fleet| {
            let joiners = fleet.start_workers(1);
            fleet.expect_within(secs(2), &joiners, Connected)
        });
    }
}

#[test]
fn losing_other_workers_stops_nobody() {
    for setup in [with_voters(12, 3), following(12, 3)] {
        check(setup, Fleet::lose_all_but_voters);
    }
}

#[test]
fn two_voters_count_like_other_workers() {
    check(with_voters(7, 2), |fleet| {
        fleet.away = fleet.take_voters();
        fleet.cut(FaultEffect::Cut);
        fleet.expect_for(NOTICE_TIME, &fleet.workers.clone(), true)?;
        fleet.expect_within(secs(0), &fleet.away.clone(), CutOff)
    });
}

#[test]
fn three_way_split_stops_everyone() {
    check(following(9, 3), |fleet| {
        fleet.away = std::mem::take(&mut fleet.workers);
        let side = |first: u32| [first, first + 3, first + 6].map(NodeId);
        let partition = FaultRule::partition(&[&side(0), &side(1), &side(2)]);
        fleet.network.add_rule(partition);
        fleet.expect_within(NOTICE_TIME, &fleet.away.clone(), CutOff)?;
        fleet.expect_minority_stopped(secs(90))
    });
}

#[test]
fn fleet_stops_until_its_voters_return() {
    for stop in [Stop::Crash, Stop::Leave, Stop::Vanish] {
        for setup in [with_voters(8, 3).complete(), following(8, 3).complete()] {
            check(setup, |fleet| fleet.stop_most_voters(stop));
        }
    }
}

#[test]
fn forgetting_voters_only_releases_their_followers() {
    for delay in [secs(5), TOMBSTONE_TTL + secs(30)] {
        for setup in [with_voters(4, 3), following(4, 3)] {
            check(setup, |fleet| {
                let voters = fleet.take_voters();
                let id = |node: &NodeId| fleet.network.membership(*node).unwrap().local().id();
                let ids: Vec<_> = voters.iter().map(id).cloned().collect();
                fleet.away = std::mem::take(&mut fleet.workers);
                for node in voters {
                    fleet.network.leave(node);
                }
                fleet.expect_within(NOTICE_TIME, &fleet.away.clone(), CutOff)?;
                fleet.expect_minority_stopped(delay)?;
                for id in &ids[..2] {
                    let worker = fleet.away[0];
                    fleet
                        .network
                        .command(worker, |core, now| core.forget(now, id));
                }
                if setup.workers_have_list {
                    fleet.expect_minority_stopped(secs(90))
                } else {
                    fleet.rejoin_within(RECOVERY_TIME)
                }
            });
        }
    }
}

#[test]
fn restarted_voters_count_immediately() {
    check(with_voters(3, 3), |fleet| {
        fleet.away = fleet.workers.drain(..1).collect();
        for node in fleet.workers.clone() {
            fleet.network.restart(node);
            fleet.run_for(secs(3))?;
        }
        fleet.cut(FaultEffect::Cut);
        fleet.expect_within(NOTICE_TIME, &fleet.away.clone(), CutOff)
    });
}
