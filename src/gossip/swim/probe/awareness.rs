//! Lifeguard's Local Health Multiplier (§IV-A), which memberlist calls *awareness*.
//!
//! An overloaded or badly connected node misses acks through no fault of the members it probes.
//! Each node tracks signs of this in a score from 0 to `awareness_max`, and multiplies its probe
//! interval and probe timeout by the score plus one. The score doesn't affect suspicion timeouts.

use std::time::Duration;

use crate::swim::config::SwimConfig;
use crate::swim::extensions::private_accusations::UNHEALTHY_SCORE;
use phalanx_common::Timestamp;

/// Evidence about this node's own health.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HealthEvent {
    ProbeSucceeded,
    ProbeFailed {
        has_nack: bool,
        nacks_missing: u32,
    },
    Refuted {
        at: Timestamp,
    },
    /// A timer fired more than half a probe interval late.
    WokeLate,
    /// Several members in a row acked after the probe timeout.
    LateAcks,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalHealth {
    score: u32,
    score_max: u32,
    refutation_cooldown: Duration,
    /// Refutations don't affect the score until this time.
    cooldown_until: Timestamp,
}

impl LocalHealth {
    pub(crate) const fn new(config: &SwimConfig) -> Self {
        Self {
            score: 0,
            score_max: config.awareness_max,
            refutation_cooldown: config.failure_timeout,
            cooldown_until: Timestamp::ZERO,
        }
    }

    pub(crate) fn record(&mut self, event: HealthEvent) {
        let change = match event {
            // Lifeguard subtracts 1 for a successful probe.
            HealthEvent::ProbeSucceeded => -1,
            // Lifeguard adds 1 for a failed probe and 1 for each missed nack. We add nothing if any
            // nack arrived. A nack shows that our network works and that the relay can't reach the
            // target either.
            HealthEvent::ProbeFailed { has_nack: true, .. } => 0,
            HealthEvent::ProbeFailed { nacks_missing, .. } => {
                nacks_missing.saturating_add(1).cast_signed()
            }
            // Lifeguard adds 1 for refuting a suspicion. We only do so once per `failure_timeout`,
            // since repeated accusations may say more about the accuser's network than about ours.
            HealthEvent::Refuted { at } if at < self.cooldown_until => 0,
            HealthEvent::Refuted { at } => {
                self.cooldown_until = at + self.refutation_cooldown;
                1
            }

            // The remaining events aren't in the paper.
            HealthEvent::WokeLate => 1,
            // Since distant members ack late too, late acks alone never make a node unhealthy.
            HealthEvent::LateAcks => i32::from(self.score + 1 < UNHEALTHY_SCORE),
        };
        self.score = self.score.saturating_add_signed(change).min(self.score_max);
    }

    pub(crate) const fn score(self) -> u32 {
        self.score
    }

    /// Returns `base` multiplied by the score plus one.
    pub(crate) fn scale(self, base: Duration) -> Duration {
        base.saturating_mul(self.score.saturating_add(1))
    }
}

#[cfg(test)]
mod tests {
    use super::HealthEvent::{LateAcks, ProbeFailed, ProbeSucceeded, Refuted, WokeLate};
    use super::*;

    #[test]
    fn local_health_score_is_clamped_and_scales_timeouts() {
        let failed = |has_nack, nacks_missing| ProbeFailed {
            has_nack,
            nacks_missing,
        };
        let refuted = |secs| Refuted {
            at: Timestamp::from_secs(secs),
        };
        let mut health = LocalHealth::new(&SwimConfig {
            awareness_max: 8,
            ..SwimConfig::lan()
        });
        let steps = [
            (ProbeSucceeded, 0),
            (LateAcks, 1),
            (LateAcks, 2),
            (LateAcks, 2),
            (refuted(20), 3),
            (refuted(29), 3),
            (refuted(30), 4),
            (failed(true, 1), 4),
            (failed(false, 2), 7),
            (WokeLate, 8),
            (WokeLate, 8),
            (ProbeSucceeded, 7),
        ];
        for (event, score) in steps {
            health.record(event);
            assert_eq!(health.score(), score, "{event:?}");
            assert_eq!(
                health.scale(Duration::from_secs(1)),
                Duration::from_secs(1) * (score + 1)
            );
        }
    }

    #[test]
    fn zero_local_health_maximum_disables_timeout_scaling() {
        let mut health = LocalHealth::new(&SwimConfig {
            awareness_max: 0,
            ..SwimConfig::lan()
        });
        health.record(WokeLate);
        assert_eq!(health.scale(Duration::from_secs(1)), Duration::from_secs(1));
    }
}
