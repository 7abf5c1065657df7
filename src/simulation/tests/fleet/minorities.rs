//! Episodes in which a minority has a reason to think that it is the whole fleet.

use std::time::Duration;

use super::episodes::{NOTICE_TIME, RECOVERY_TIME};
use super::workers::{Fleet, Stop, TOLERANCE, TOMBSTONE_TTL, Verdict, validity};
use crate::model::nodes::LinkSet;
use crate::tests::secs;
use crate::{CertificateAuthority, FaultEffect, FaultRule, NodeId, RuleId};
use phalanx_node::TrustOverlap;
use phalanx_protocol::Reachability::CutOff;

impl Fleet {
    /// Kills a few processes before a firewall starts rejecting connections, which looks similar.
    pub(super) fn reject_after_kills(&mut self) -> Verdict {
        let count = self.pick(4, 4.max(self.workers.len() / 2));
        let count = count.min(self.workers.len() - 2);
        self.stop_workers(count, Stop::Crash);
        self.run_for(secs(30))?;
        self.choose_minority();
        let cut = self.cut(FaultEffect::Reject);
        self.hold_and_heal(cut, secs(40))
    }

    /// Lets a few workers receive but not send, except perhaps to each other.
    pub(super) fn mute(&mut self) -> Verdict {
        let count = self.pick(1, 3).min((self.workers.len() - 1) / 2);
        self.away = self.draw(count);
        self.note(format!("mute {count}"));
        let mute = self.away.iter().copied().collect();
        let links = if self.one_in(2) {
            LinkSet::OutOf(mute)
        } else {
            let to = self.workers.iter().copied().collect();
            LinkSet::OneWay { from: mute, to }
        };
        let cut = self.network.add_rule(FaultRule {
            links,
            ..FaultRule::everywhere(None, FaultEffect::Cut)
        });
        self.hold_and_heal(cut, secs(30))
    }

    /// Cuts off a minority twice in quick succession, so that TCP delivers old acks in between.
    pub(super) fn flap_once(&mut self) -> Verdict {
        self.choose_minority();
        let cut = self.cut(FaultEffect::Cut);
        self.run_for(secs(8))?;
        self.network.remove_rule(cut);
        self.run_for(Duration::from_millis(300))?;
        let cut = self.cut(FaultEffect::Cut);
        // The first cut may have stopped the minority already, but the heal can undo that.
        self.run_for(NOTICE_TIME)?;
        self.expect_minority_stopped(secs(15))?;
        self.hold_and_heal(cut, secs(15))
    }

    /// Cuts off a minority for longer than it keeps tombstones, while short jobs join it and leave.
    pub(super) fn outlast_tombstones(&mut self) -> Verdict {
        // The jobs mustn't be able to tip the balance.
        self.away = self.draw((self.workers.len().saturating_sub(2) / 2).min(3));
        if self.away.is_empty() {
            return Ok(());
        }
        self.run_jobs_in_minority(10, TOMBSTONE_TTL / 8)
    }

    pub(super) fn run_jobs_in_minority(&mut self, count: usize, interval: Duration) -> Verdict {
        let jobs: Vec<_> = (0..count)
            .map(|_| self.add_worker(&self.away.clone()))
            .collect();
        let cut = self.cut_with(&jobs);
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)?;
        for job in jobs {
            self.network.start(job);
            self.expect_minority_stopped(secs(1))?;
            self.network.leave(job);
            self.expect_minority_stopped(interval - secs(1))?;
        }
        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(TOLERANCE)
    }

    /// Gives a minority the certificates of another CA, and then restores their own.
    pub(super) fn distrust_the_rest(&mut self) -> Verdict {
        self.choose_minority();
        self.note(format!("{} distrust the rest", self.away.len()));
        let mut other = CertificateAuthority::new(0, "other", validity());
        for node in self.away.clone() {
            let certificate = other.issue("worker", validity(), &[]);
            let trust = certificate.load(None, self.network.now()).unwrap();
            self.network
                .renew_certificate(node, trust, TrustOverlap::Skip);
        }
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)?;
        self.expect_minority_stopped(secs(60))?;
        self.note("replace them".to_owned());
        let distrusting = std::mem::take(&mut self.away);
        for node in &distrusting {
            self.network.crash(*node);
        }
        let replacements = self.start_workers(distrusting.len());
        self.workers.extend(replacements);
        Ok(())
    }

    /// Partitions the minority from the rest, along with workers that have yet to start.
    pub(super) fn cut_with(&mut self, later: &[NodeId]) -> RuleId {
        self.note(format!("cut {} and {} more", self.away.len(), later.len()));
        let side = [&self.away, later].concat();
        let partition = FaultRule::partition(&[&side, &self.workers]);
        self.network.add_rule(partition)
    }

    /// Checks that the minority stops in time, stays stopped for `duration`, and recovers.
    fn hold_and_heal(&mut self, cut: RuleId, duration: Duration) -> Verdict {
        self.expect_within(NOTICE_TIME, &self.away.clone(), CutOff)?;
        self.expect_minority_stopped(duration)?;
        self.network.remove_rule(cut);
        self.note("heal".to_owned());
        self.rejoin_within(RECOVERY_TIME)
    }
}
