//! The things that happen to a fleet, and what each of them promises.

use std::time::Duration;

use super::workers::{Fleet, Stop, TOLERANCE, Verdict};
use crate::engine::clock::{ClockChange, ClockSelection};
use crate::model::nodes::LinkSet;
use crate::tests::secs;
use crate::{FaultEffect, FaultRule, Latency, NodeId, RuleId};
use phalanx_gossip::member::MemberState;
use phalanx_protocol::Reachability::{Connected, CutOff};

pub(super) const WORKERS_MAX: usize = 100;
const COLD_START_TIME: Duration = secs(15);
const JOIN_TIME: Duration = secs(3);
pub(super) const NOTICE_TIME: Duration = secs(15);
/// How long a minority may take to notice on links that are slow, or have only just healed.
const SLOW_NOTICE_TIME: Duration = secs(60);
/// How long a worker may take to declare a whole fleet dead with little or no help.
const ALONE_TIME: Duration = secs(180);
pub(super) const RECOVERY_TIME: Duration = secs(5);

impl Fleet {
    /// Starts the fleet within a second, sometimes with one clock set wrong.
    pub(super) fn cold_start(&mut self) -> Verdict {
        let len = self.setup.len;
        let contacts: Vec<_> = NodeId::first(len.min(3) as u32).collect();
        let nodes: Vec<_> = (0..len).map(|_| self.add_worker(&contacts)).collect();
        // A slow clock would find the certificates not yet valid.
        if self.one_in(4) && !self.setup.has_tls {
            let node = nodes[self.rng.below(len)];
            self.set_clock_back(node);
        }
        for node in &nodes {
            self.network.start(*node);
            self.workers.push(*node);
            let delay = self.rng.up_to(secs(1) / len as u32);
            self.run_for(delay)?;
        }
        self.note("started".to_owned());
        self.expect_within(COLD_START_TIME, &nodes, Connected)?;
        self.settle()
    }

    pub(super) fn run_random_episode(&mut self) -> Verdict {
        match self.rng.below(22) {
            _ if self.workers.len() < 2 => self.scale_out(),
            0 => self.scale_out(),
            // Without UDP, proving an exit takes a witness, which the last survivor lacks.
            2 | 4 | 14 | 15 if !self.setup.has_udp => self.flap_once(),
            1 => self.scale_in(),
            2 => self.churn(),
            3 => self.replace_hosts(),
            4 => self.kill_most(),
            5 => self.lose_newcomers(),
            6 => self.shrink_during_absence(),
            7 | 8 => self.partition(),
            9 => self.repeat_partition(),
            10 => self.replace_lost_majority(),
            11 | 12 => self.flap(),
            13 => self.scale_in_while_publishing(),
            14 => self.return_after_turnover(),
            15 => self.reject_after_kills(),
            16 => self.mute(),
            17 => self.outlast_tombstones(),
            _ if self.setup.has_tls && self.one_in(2) => self.distrust_the_rest(),
            18 if self.setup.is_complete => self.lose_most(),
            19 if self.setup.is_complete => self.hang_and_kill_most(),
            20 if self.setup.is_complete => self.replace_minority(),
            _ => self.flap_once(),
        }?;
        self.settle()
    }

    /// Lets the fleet become stable, after which every worker must be connected.
    pub(super) fn settle(&mut self) -> Verdict {
        self.run_for(secs(45))?;
        self.expect_within(Duration::ZERO, &self.workers.clone(), Connected)
    }
}

// Healthy histories.
impl Fleet {
    fn scale_out(&mut self) -> Verdict {
        let count = self.pick(1, self.workers.len());
        let joiners = self.start_workers(count.min(self.room()));
        self.workers.extend(&joiners);
        self.note(format!("start {}", joiners.len()));
        self.expect_within(JOIN_TIME, &joiners, Connected)
    }

    /// Powers hosts off as quickly as a healthy fleet may.
    fn scale_in(&mut self) -> Verdict {
        for _ in 0..3 {
            self.stop_workers(WORKERS_MAX, Stop::Vanish);
            self.run_for(self.window() + secs(1))?;
        }
        Ok(())
    }

    /// Does the same while the workers' records keep changing.
    pub(super) fn scale_in_while_publishing(&mut self) -> Verdict {
        self.note("publish load".to_owned());
        self.is_publishing = true;
        self.scale_in()?;
        self.is_publishing = false;
        Ok(())
    }

    /// Starts and stops workers in batches, as rollouts and autoscalers do.
    fn churn(&mut self) -> Verdict {
        let (pace, batch_max) = (
            secs(self.rng.between(1, 12)),
            self.workers.len().div_ceil(4),
        );
        for _ in 0..self.pick(8, 24) {
            let count = self.pick(1, batch_max);
            match self.rng.below(8) {
                0..3 => {
                    let joiners = self.start_workers(count.min(self.room()));
                    self.note(format!("start {}", joiners.len()));
                    self.workers.extend(joiners);
                }
                3 => self.stop_workers(count, Stop::Crash),
                4 => self.stop_workers(count, Stop::Leave),
                _ => self.stop_workers(count, Stop::Vanish),
            }
            let delay = self.rng.up_to(pace);
            self.run_for(delay)?;
        }
        Ok(())
    }

    /// Keeps replacing hosts, one at a time and as quickly as a healthy fleet may.
    fn replace_hosts(&mut self) -> Verdict {
        let len = self.workers.len();
        self.note("replace hosts".to_owned());
        for _ in 0..2 * len {
            let joiners =
                self.start_workers(usize::from(self.workers.len() <= len).min(self.room()));
            self.workers.extend(joiners);
            self.stop_workers(1, Stop::Vanish);
            self.run_for(self.steady_window() * 2 / len as u32)?;
        }
        Ok(())
    }

    /// Stops four in five processes at once. Their addresses may disappear soon after.
    fn kill_most(&mut self) -> Verdict {
        let stopped = self.draw(self.workers.len() * 4 / 5);
        let is_graceful = self.one_in(4);
        let stop = if is_graceful {
            Stop::Leave
        } else {
            Stop::Crash
        };
        self.note(format!("{stop:?} {} at once", stopped.len()));
        for node in &stopped {
            if is_graceful {
                self.network.leave(*node);
            } else {
                self.network.crash(*node);
            }
        }
        let survivors = self.workers.clone();
        self.expect_for(secs(2), &survivors, true)?;
        if self.one_in(2) {
            self.note("remove their addresses".to_owned());
            self.network.add_rule(FaultRule {
                links: LinkSet::Into(stopped.iter().copied().collect()),
                ..FaultRule::everywhere(None, FaultEffect::Cut)
            });
        }
        self.expect_for(secs(40), &survivors, true)
    }

    /// Starts more workers than there are, all of which vanish within seconds.
    fn lose_newcomers(&mut self) -> Verdict {
        let newcomers = self.start_workers((self.workers.len() + 2).min(self.room()));
        self.note(format!("start {} that will vanish", newcomers.len()));
        let lifetime = secs(1) + self.rng.up_to(secs(3));
        self.run_for(lifetime)?;
        for node in newcomers {
            self.network.vanish(node);
        }
        self.expect_for(secs(60), &self.workers.clone(), true)
    }

    /// Pauses or isolates a worker while the fleet shrinks.
    fn shrink_during_absence(&mut self) -> Verdict {
        if self.workers.len() < 3 {
            return Ok(());
        }
        self.away = self.draw(1);
        let cut = self.one_in(2).then(|| self.cut(FaultEffect::Cut));
        if cut.is_none() {
            self.note("pause 1".to_owned());
            self.network.pause(self.away[0]);
        }
        self.run_for(self.window() + secs(1))?;
        self.scale_in()?;
        match cut {
            Some(cut) => self.network.remove_rule(cut),
            None => self.network.resume(self.away[0]),
        }
        self.note("return".to_owned());
        self.rejoin_within(TOLERANCE)
    }

    /// Isolates or freezes a worker while the fleet shrinks gracefully and restarts, so that only
    /// that worker remembers the leavers.
    pub(super) fn return_after_turnover(&mut self) -> Verdict {
        if self.workers.len() < 4 {
            return Ok(());
        }
        self.away = self.draw(1);
        let (absent, cut) = (self.away[0], self.cut(FaultEffect::Cut));
        let is_frozen = self.one_in(2);
        if is_frozen {
            self.note("pause 1".to_owned());
            self.network.pause(absent);
        }
        self.run_for(secs(10))?;
        let staying = self.pick(3, 4).min(self.workers.len());
        for node in self.draw(self.workers.len() - staying) {
            self.network.leave(node);
        }
        self.note("leave and restart".to_owned());
        for node in self.workers.clone() {
            self.run_for(secs(4))?;
            self.network.restart(node);
            self.refresh_contacts(node);
        }
        self.run_for(secs(4))?;
        self.network.remove_rule(cut);
        if is_frozen {
            self.network.resume(absent);
        }
        self.note("return".to_owned());
        self.refresh_contacts(absent);
        self.expect_for(secs(60), &self.workers.clone(), true)?;
        self.rejoin_within(ALONE_TIME)
    }
}

// Partitions.
impl Fleet {
    /// Cuts off a minority for a while, during which workers may restart or leave.
    fn partition(&mut self) -> Verdict {
        self.choose_minority();
        let effect = [FaultEffect::Cut, FaultEffect::Reject][self.rng.below(2)];
        let cut = self.cut(effect);
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)?;
        self.expect_minority_stopped(secs(15))?;

        if self.away.len() > 1 && self.one_in(2) {
            self.restart_in_minority()?;
        }
        let mut leavers = Vec::new();
        if self.workers.len() > 1 && self.one_in(3) {
            leavers.extend(self.draw(1));
        }
        if self.away.len() > 2 && self.one_in(3) {
            leavers.extend(self.away.pop());
        }
        for node in &leavers {
            self.note(format!("{node:?} leaves"));
            self.network.leave(*node);
        }
        let duration = secs(self.rng.between(5, 60));
        self.expect_minority_stopped(duration)?;

        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(RECOVERY_TIME)?;
        self.run_for(RECOVERY_TIME)?;
        self.expect_listed_as_left(&leavers)
    }

    /// Powers off the larger side at once, and starts as many replacements later.
    fn replace_lost_majority(&mut self) -> Verdict {
        self.choose_minority();
        let lost = std::mem::take(&mut self.workers);
        self.note(format!("Vanish {} at once", lost.len()));
        for node in &lost {
            self.network.vanish(*node);
        }
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)?;
        self.expect_minority_stopped(secs(30))?;
        self.workers.append(&mut self.away);
        let replacements = self.start_workers(lost.len());
        self.note(format!("start {}", replacements.len()));
        self.workers.extend(replacements);
        self.rejoin_within(RECOVERY_TIME)
    }

    pub(super) fn restart_in_minority(&mut self) -> Verdict {
        let node = self.away.remove(0);
        self.note(format!("{node:?} restarts"));
        self.network.crash(node);
        let down = self.rng.up_to(secs(3));
        self.run_for(down)?;
        self.network.start(node);
        self.away.insert(0, node);
        self.refresh_contacts(node);
        self.expect_minority_stopped(secs(10))
    }

    /// Splits the fleet again, along another line, a few seconds after a heal.
    fn repeat_partition(&mut self) -> Verdict {
        for limit in [NOTICE_TIME, SLOW_NOTICE_TIME] {
            self.choose_minority();
            let cut = self.cut(FaultEffect::Cut);
            self.expect_within(limit, &self.away.clone(), CutOff)?;
            self.expect_minority_stopped(secs(30))?;
            self.network.remove_rule(cut);
            self.note("heal".to_owned());
            self.rejoin_within(RECOVERY_TIME)?;
            self.run_for(RECOVERY_TIME)?;
        }
        Ok(())
    }

    /// Cuts off a minority, possibly a distant one, by a link that comes back for moments at first.
    fn flap(&mut self) -> Verdict {
        let is_distant = self.one_in(2);
        let distance = is_distant.then(|| {
            self.note("200 ms each way".to_owned());
            let latency = Latency::constant(Duration::from_millis(200));
            let rule = FaultRule::everywhere(None, FaultEffect::Delay(latency));
            self.network.add_rule(rule)
        });
        self.run_for(secs(10))?;
        self.choose_minority();
        for _ in 0..self.pick(1, 6) {
            let cut = self.cut(FaultEffect::Cut);
            let down = secs(1) + self.rng.up_to(secs(14));
            self.run_for(down)?;
            self.network.remove_rule(cut);
            let up = self.rng.between(100, 1_000);
            self.note(format!("heal for {up} ms"));
            self.run_for(Duration::from_millis(up))?;
        }
        let cut = self.cut(FaultEffect::Cut);
        self.run_for(SLOW_NOTICE_TIME)?;
        self.expect_minority_stopped(secs(15))?;
        for rule in distance.into_iter().chain([cut]) {
            self.network.remove_rule(rule);
        }
        self.note("heal".to_owned());
        // A node that has measured long round trips is slow to count.
        self.rejoin_within(if is_distant {
            NOTICE_TIME
        } else {
            RECOVERY_TIME
        })
    }

    /// Sends away up to half the workers. In an even split, the lowest id stays.
    pub(super) fn choose_minority(&mut self) {
        let half = self.workers.len() / 2;
        let count = [1, half, self.pick(1, half)][self.rng.below(3)];
        self.away = self.draw(count);
        let lowest = |side: &[NodeId]| {
            let id = |node: &NodeId| self.network.membership(*node).unwrap().local().id();
            side.iter().map(id).min()
        };
        if count == self.workers.len() && lowest(&self.away) < lowest(&self.workers) {
            std::mem::swap(&mut self.away, &mut self.workers);
        }
    }

    pub(super) fn cut(&mut self, effect: FaultEffect) -> RuleId {
        self.note(format!("{effect} {}", self.away.len()));
        let partition = FaultRule::partition(&[&self.away, &self.workers]);
        self.network.add_rule(FaultRule {
            effect,
            ..partition
        })
    }

    pub(super) fn expect_minority_stopped(&mut self, duration: Duration) -> Verdict {
        self.expect_for(duration, &self.away.clone(), false)
    }

    pub(super) fn rejoin_within(&mut self, limit: Duration) -> Verdict {
        let all = [&self.workers[..], &self.away].concat();
        self.expect_within(limit, &all, Connected)?;
        self.workers.append(&mut self.away);
        Ok(())
    }

    /// Checks that no worker lists any of `leavers` as anything but left.
    fn expect_listed_as_left(&self, leavers: &[NodeId]) -> Verdict {
        for leaver in leavers {
            for node in &self.workers {
                match self.network.state_seen_by(*node, *leaver) {
                    None | Some(MemberState::Left) => {}
                    Some(state) => {
                        return self.fail(&format!("{node:?} lists {leaver:?} as {state}"));
                    }
                }
            }
        }
        Ok(())
    }
}

// Random choices.
impl Fleet {
    fn set_clock_back(&mut self, node: NodeId) {
        let offset = secs([10, 3_600][self.rng.below(2)]);
        self.note(format!("{node:?} is {offset:?} behind"));
        let change = ClockChange::Back(offset);
        self.network.set_clock(node, ClockSelection::Wall, change);
    }

    /// Returns how many more workers may start.
    fn room(&self) -> usize {
        WORKERS_MAX - self.workers.len()
    }

    pub(super) fn pick(&mut self, min: usize, max: usize) -> usize {
        self.rng.between(min as u64, max as u64) as usize
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.rng.below(count) == 0
    }
}
