//! [`LocalHealth`] keeps the local health score, which estimates how well this node itself works
//! (Lifeguard, arXiv:1707.00788, section IV-A).
//!
//! | event | score |
//! |---|---|
//! | a probe of this node succeeded | −1 |
//! | this node declared a member dead, so its silence was not this node's fault | −3 |
//! | a probe of this node failed, and no relay sent a nack | +1 |
//! | the same, for each relay that this node asked | +1 |
//! | this node had to refute, for the first time in a `failure_timeout` | +1 |
//! | this node woke late | +1 |
//! | members responded late, two or more in a row | +1, up to 2 |
//!
//! The paper counts each refutation, each failed probe and each missing nack. Here, most
//! refutations do not count, because others can accuse this node as often as they like. A failed
//! probe does not count if a relay has sent a nack. The nack shows that this node is connected, and
//! that the target does not respond to others either. Without these two exceptions, one Byzantine
//! member could slow down the probes of all others.
//!
//! The score stays between 0 and `awareness_max`. The probe interval and the probe timeout are
//! multiplied by the score plus one. The length of suspicions does not depend on the score.

use std::time::Duration;

/// The local health score: 0 is healthy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalHealth {
    score: u32,
    score_max: u32,
}

impl LocalHealth {
    pub(crate) const fn new(score_max: u32) -> Self {
        Self {
            score: 0,
            score_max,
        }
    }

    /// Raises the score.
    pub(crate) fn worsen(&mut self, by: u32) {
        self.score = self.score.saturating_add(by).min(self.score_max);
    }

    /// Lowers the score.
    pub(crate) fn improve(&mut self, by: u32) {
        self.score = self.score.saturating_sub(by);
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
    use super::*;

    #[test]
    fn local_health_score_is_clamped_and_scales_timeouts() {
        let mut awareness = LocalHealth::new(8);
        // Each row has the change, the score afterwards, and the result of `scale` for 100 ms, in
        // ms.
        let table: [(i32, u32, u64); 8] = [
            (-1, 0, 100),
            (1, 1, 200),
            (3, 4, 500),
            (-1, 3, 400),
            (6, 8, 900),
            (1, 8, 900),
            (-1, 7, 800),
            (0, 7, 800),
        ];
        for (row, (change, score, scaled)) in table.into_iter().enumerate() {
            match u32::try_from(change) {
                Ok(worse) => awareness.worsen(worse),
                Err(_) => awareness.improve(change.unsigned_abs()),
            }
            assert_eq!(awareness.score(), score, "row {row}");
            assert_eq!(
                awareness.scale(Duration::from_millis(100)),
                Duration::from_millis(scaled),
                "row {row}"
            );
        }
    }

    #[test]
    fn zero_local_health_maximum_disables_timeout_scaling() {
        let mut awareness = LocalHealth::new(0);
        awareness.worsen(5);
        assert_eq!(
            awareness.scale(Duration::from_secs(1)),
            Duration::from_secs(1)
        );
    }
}
