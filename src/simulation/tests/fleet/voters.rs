//! Fleets in which only the voters count.

use super::check;
use super::episodes::{NOTICE_TIME, RECOVERY_TIME};
use super::workers::{Fleet, Setup, Verdict};
use crate::tests::secs;
use crate::{FaultEffect, FaultRule, NodeId};
use phalanx_protocol::Reachability::CutOff;

impl Fleet {
    /// Cuts off fewer than half the voters, along with any number of the other workers.
    pub(super) fn cut_off_few_voters(&mut self) -> Verdict {
        let mut voters = self.take_voters();
        let count = self.pick(1, self.workers.len());
        self.away = self.draw(count);
        let count = self.pick(0, voters.len() / 2);
        self.away.extend(voters.drain(..count));
        self.workers.append(&mut voters);
        let cut = self.cut(FaultEffect::Cut);
        self.expect_for(NOTICE_TIME, &self.workers.clone(), true)?;
        self.expect_within(secs(0), &self.away.clone(), CutOff)?;
        self.expect_minority_stopped(secs(60))?;
        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(RECOVERY_TIME)
    }

    /// Powers off all workers but the voters and one more.
    pub(super) fn lose_all_but_voters(&mut self) -> Verdict {
        let mut voters = self.take_voters();
        self.note(format!("Vanish {} at once", self.workers.len() - 1));
        for node in self.draw(self.workers.len() - 1) {
            self.network.vanish(node);
        }
        self.workers.append(&mut voters);
        self.expect_for(secs(90), &self.workers.clone(), true)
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

#[test]
fn side_with_most_voters_stays_connected() {
    for setup in [with_voters(8, 3), with_voters(20, 5)] {
        check(setup, Fleet::cut_off_few_voters);
    }
}

#[test]
fn losing_other_workers_stops_nobody() {
    check(with_voters(12, 3), Fleet::lose_all_but_voters);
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

/// Workers without the list become settled on the larger side, which mustn't excuse any voter.
#[test]
fn voter_stays_cut_off_among_workers_without_voters() {
    check(with_voters(3, 3), |fleet| {
        fleet.setup.voters = 0;
        fleet.away = fleet.workers.drain(..1).collect();
        let others = fleet.start_workers(5);
        fleet.run_for(secs(45))?;
        let side = [&fleet.away[..], &others].concat();
        let partition = FaultRule::partition(&[&side, &fleet.workers]);
        fleet.network.add_rule(partition);
        fleet.expect_within(NOTICE_TIME, &fleet.away.clone(), CutOff)?;
        fleet.expect_minority_stopped(secs(90))
    });
}

#[test]
fn everyone_counts_once_the_voters_have_exited() {
    check(with_voters(8, 3), |fleet| {
        for node in fleet.take_voters() {
            fleet.network.crash(node);
        }
        fleet.settle()?;
        fleet.away = fleet.draw(1);
        fleet.cut(FaultEffect::Cut);
        fleet.expect_within(NOTICE_TIME, &fleet.away.clone(), CutOff)?;
        fleet.expect_for(secs(60), &fleet.workers.clone(), true)
    });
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
