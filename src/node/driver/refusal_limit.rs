//! Keeps outsiders from flooding the application with refusal events.

use crate::telemetry::log_limiter::LogLimiter;
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_protocol::Refusal;

/// Limits [`Event::Refused`](phalanx_protocol::Event::Refused) by code and direction.
pub(super) struct RefusalEventLimit(LogLimiter<(RefusalCode, bool)>);

impl RefusalEventLimit {
    pub(super) const fn new() -> Self {
        Self(LogLimiter::new())
    }

    pub(super) fn allow(&mut self, now: Timestamp, refusal: &Refusal) -> bool {
        self.0.take_suppressed(now);
        self.0.allow(now, (refusal.code, refusal.by_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::log_limiter::{LINES_MAX, WINDOW};

    #[test]
    pub(super) fn excess_refusals_are_not_published() {
        let mut limit = RefusalEventLimit::new();
        let refusal = Refusal::by_us(([10, 0, 0, 9], 40_000).into(), RefusalCode::UnknownIssuer);
        for round in 0..100 {
            assert_eq!(limit.allow(Timestamp::ZERO, &refusal), round < LINES_MAX);
        }
        assert!(limit.allow(Timestamp::ZERO + WINDOW, &refusal));
    }
}
