//! Latency, loss and bandwidth for the links between nodes.

use std::fmt;
use std::time::Duration;

use super::latency::Latency;
use super::rng::{Probability, SimRng};
use phalanx_common::Timestamp;

/// The properties of a one-way link between two nodes.
///
/// A [`FaultRule`](crate::FaultRule) can change them temporarily.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkConfig {
    /// How long packets take to arrive.
    pub latency: Latency,
    /// How packets are lost. TCP retransmits lost packets, so a connection sees a delay instead and
    /// times out if that delay gets too long.
    pub loss: LossModel,
    /// The probability that a datagram is delivered twice, with a separate latency for each copy.
    /// TCP discards duplicates.
    pub duplicate: Probability,
    /// The probability that a packet is delayed a second time, letting later packets overtake it.
    /// On a connection, later segments wait for it instead.
    pub reorder: Probability,
    /// The link's throughput and queue size, or `None` for no limit.
    pub bandwidth: Option<Bandwidth>,
    /// The maximum IP packet size in bytes, or `None` for no limit.
    ///
    /// Larger datagrams are dropped. TCP is assumed to know the MTU and size its segments to fit.
    pub mtu: Option<usize>,
}

impl LinkConfig {
    /// A quiet local network with 0.2 to 1 ms of latency and no loss.
    pub const LAN: Self = Self {
        latency: Latency::between(Duration::from_micros(200), Duration::from_millis(1)),
        loss: LossModel::NONE,
        duplicate: Probability::NEVER,
        reorder: Probability::NEVER,
        bandwidth: None,
        mtu: None,
    };

    /// Returns whether a packet's fate depends on earlier packets.
    pub(crate) const fn is_stateful(&self) -> bool {
        self.bandwidth.is_some() || matches!(self.loss, LossModel::Burst { .. })
    }
}

/// A model of packet loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LossModel {
    /// Bursty loss, following the Gilbert–Elliott model.
    ///
    /// The path is either good or bad, and may switch state before each packet.
    Burst {
        /// The probability that a good path turns bad.
        turns_bad: Probability,
        /// The probability that a bad path turns good.
        turns_good: Probability,
        /// The loss rate while the path is bad. A good path loses nothing.
        loss_when_bad: Probability,
    },
    /// Each packet is lost independently with the given probability.
    Uniform(Probability),
}

impl LossModel {
    /// No loss.
    pub const NONE: Self = Self::Uniform(Probability::NEVER);

    /// Creates a uniform loss model that drops the given percentage of packets.
    #[must_use]
    pub const fn percent(percent: u32) -> Self {
        Self::Uniform(Probability::percent(percent))
    }

    /// Returns whether every packet is lost.
    pub(crate) fn is_total(self) -> bool {
        self == Self::Uniform(Probability::ALWAYS)
    }

    pub(crate) fn should_drop(self, flow: &mut LinkFlowState, rng: &mut SimRng) -> bool {
        match self {
            Self::Uniform(rate) => rng.random_bool(rate),
            Self::Burst {
                turns_bad,
                turns_good,
                loss_when_bad,
            } => {
                let turns = if flow.is_bad { turns_good } else { turns_bad };
                flow.is_bad ^= rng.random_bool(turns);
                flow.is_bad && rng.random_bool(loss_when_bad)
            }
        }
    }
}

impl From<Probability> for LossModel {
    fn from(rate: Probability) -> Self {
        Self::Uniform(rate)
    }
}

impl fmt::Display for LossModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Burst {
                turns_bad,
                turns_good,
                loss_when_bad,
            } => write!(
                f,
                "{loss_when_bad} in bursts that begin at {turns_bad} and end at {turns_good}"
            ),
            Self::Uniform(rate) => rate.fmt(f),
        }
    }
}

/// The throughput and queue size of a one-way link, shared by TCP and UDP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bandwidth {
    /// Throughput in bits per second, including IP headers. Zero is treated as 1.
    pub bits_per_second: u64,
    /// Queue capacity in bytes. When the queue is full, datagrams are dropped and TCP segments wait
    /// at the sender.
    pub queue: usize,
}

impl Bandwidth {
    /// Limits a link to `bits_per_second`, with room for `queue` bytes to wait.
    #[must_use]
    pub const fn new(bits_per_second: u64, queue: usize) -> Self {
        Self {
            bits_per_second,
            queue,
        }
    }

    /// Queues a packet and returns when its last bit will be sent, or `None` if the queue is full.
    pub(crate) fn enqueue(
        self,
        flow: &mut LinkFlowState,
        now: Timestamp,
        len: usize,
        may_wait: bool,
    ) -> Option<Timestamp> {
        let backlog = flow.busy_until.saturating_since(now);
        if !may_wait
            && self.time_for(self.queue) < backlog + self.time_for(len)
            && !backlog.is_zero()
        {
            return None;
        }
        flow.busy_until = flow.busy_until.max(now) + self.time_for(len);
        Some(flow.busy_until)
    }

    /// Returns how long it takes to send `len` bytes, rounded up to the next microsecond.
    fn time_for(self, len: usize) -> Duration {
        let bits = (len as u128).saturating_mul(8);
        let micros = (bits * 1_000_000).div_ceil(u128::from(self.bits_per_second.max(1)));
        Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }
}

impl fmt::Display for Bandwidth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} bit/s and {} bytes waiting",
            self.bits_per_second, self.queue
        )
    }
}

/// State that a one-way link carries over between packets.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkFlowState {
    /// Whether a loss burst is in progress.
    is_bad: bool,
    /// When the queue will have drained.
    busy_until: Timestamp,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uniform_loss_matches_rate_without_bursts() {
        let (share, mean_run) = losses(LossModel::percent(20));
        assert!(
            (0.19..0.21).contains(&share),
            "expected about 0.2, got {share}"
        );
        assert!(
            (1.2..1.3).contains(&mean_run),
            "expected about 1.25, got {mean_run}"
        );
    }

    /// In the Gilbert–Elliott model, the path is bad p / (p + r) of the time, and the mean burst is
    /// 1 / r packets long.
    #[test]
    fn burst_loss_matches_rate_and_burst_length() {
        let (share, mean_run) = losses(LossModel::Burst {
            turns_bad: Probability::new(12_500),
            turns_good: Probability::percent(5),
            loss_when_bad: Probability::ALWAYS,
        });
        assert!(
            (0.18..0.22).contains(&share),
            "expected about 0.2, got {share}"
        );
        assert!(
            (18.0..22.0).contains(&mean_run),
            "expected about 20, got {mean_run}"
        );
    }

    /// Returns the loss rate and the mean burst length.
    fn losses(loss: LossModel) -> (f64, f64) {
        const PACKETS: usize = 200_000;
        let mut flow = LinkFlowState::default();
        let mut rng = SimRng::new(3, "loss");
        let drops: Vec<_> = (0..PACKETS)
            .map(|_| loss.should_drop(&mut flow, &mut rng))
            .collect();
        let lost = drops.iter().filter(|is_lost| **is_lost).count();
        let runs = drops.windows(2).filter(|pair| !pair[0] && pair[1]).count();
        (lost as f64 / PACKETS as f64, lost as f64 / runs as f64)
    }

    #[test]
    fn bandwidth_queue_delays_packets_and_drops_overflow() {
        let bandwidth = Bandwidth {
            bits_per_second: 8_000_000, // one byte per microsecond
            queue: 2_500,
        };
        let now = Timestamp::from_secs(1);
        let mut flow = LinkFlowState::default();
        for (after, len, may_wait, left_after) in [
            (0, 1_000, false, Some(1_000)),
            (0, 1_000, false, Some(2_000)),
            (0, 1_000, false, None),
            (0, 500, false, Some(2_500)),
            (0, 4_000, true, Some(6_500)),
            (4_000, 1, false, None),
            (5_000, 1_000, false, Some(7_500)),
            (9_000, 9_000, false, Some(18_000)),
        ] {
            let now = now + Duration::from_micros(after);
            let left = bandwidth.enqueue(&mut flow, now, len, may_wait);
            let expected =
                left_after.map(|micros| Timestamp::from_secs(1) + Duration::from_micros(micros));
            assert_eq!(left, expected, "{len} bytes after {after} µs");
        }
    }
}
