//! Scenario syntax for link properties.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::selector::NodeSelector;
use super::units::{BitRate, ByteSize, DurationSpec, Percentage};
use crate::{Bandwidth, FaultEffect, Latency, LinkConfig, LossModel, Probability};

/// Link properties. Links start out as a quiet LAN, and omitted properties stay unchanged.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct LinkSpec {
    /// Senders (default: all).
    pub from: Option<NodeSelector>,
    /// Receivers (default: all).
    pub to: Option<NodeSelector>,
    /// Also apply to the reverse direction.
    pub both_ways: bool,
    /// One-way delay.
    pub latency: Option<LatencySpec>,
    /// Packet loss. TCP retransmits, so lost segments arrive late.
    pub loss: Option<LossSpec>,
    /// Share of datagrams delivered twice.
    pub duplicate: Option<Percentage>,
    /// Share of packets delayed twice, letting later packets overtake them.
    pub reorder: Option<Percentage>,
    /// Link capacity.
    pub bandwidth: Option<BitRate>,
    /// Buffer for packets awaiting bandwidth (default: `256KB`).
    pub queue: Option<ByteSize>,
    /// Maximum IP packet size. Larger datagrams are dropped.
    pub mtu: Option<ByteSize>,
}

const DEFAULT_QUEUE_SIZE: ByteSize = ByteSize(256 * 1024);

impl LinkSpec {
    /// Returns one effect for each property that is set.
    pub(crate) fn effects(&self) -> Vec<FaultEffect> {
        let queue = self.queue.unwrap_or(DEFAULT_QUEUE_SIZE).0;
        let bandwidth = self.bandwidth.map(|rate| Bandwidth {
            bits_per_second: rate.0,
            queue,
        });
        let latency = self.latency.as_ref().map(LatencySpec::latency);
        let effects = [
            latency.map(FaultEffect::Delay),
            self.loss.map(|loss| FaultEffect::Lose(loss.loss())),
            self.duplicate.map(|share| FaultEffect::Duplicate(share.0)),
            self.reorder.map(|share| FaultEffect::Reorder(share.0)),
            bandwidth.map(FaultEffect::Throttle),
            self.mtu.map(|mtu| FaultEffect::Mtu(mtu.0)),
        ];
        effects.into_iter().flatten().collect()
    }

    /// Returns `link` with these properties applied.
    pub(crate) fn apply_to(&self, mut link: LinkConfig) -> LinkConfig {
        for effect in self.effects() {
            match effect {
                FaultEffect::Delay(latency) => link.latency = latency,
                FaultEffect::Lose(loss) => link.loss = loss,
                FaultEffect::Duplicate(rate) => link.duplicate = rate,
                FaultEffect::Reorder(rate) => link.reorder = rate,
                FaultEffect::Throttle(bandwidth) => link.bandwidth = Some(bandwidth),
                FaultEffect::Mtu(mtu) => link.mtu = Some(mtu),
                effect => unreachable!("a link cannot be changed by {effect}"),
            }
        }
        link
    }
}

/// A fixed latency (`5ms`), a range (`1ms..5ms`) or a distribution.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(
    untagged,
    expecting = "expected a latency: 1ms, 1ms..5ms or {dist: lognormal, median: 40ms, p99: 60ms}"
)]
pub enum LatencySpec {
    /// A uniformly distributed latency.
    Range(#[cfg_attr(test, schemars(with = "String"))] LatencyRange),
    /// A latency drawn from a distribution.
    Drawn(DistributionSpec),
}

/// A minimum and maximum latency.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct LatencyRange(pub(super) Duration, pub(super) Duration);

impl TryFrom<String> for LatencyRange {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (min, max) = text.split_once("..").unwrap_or((&text, &text));
        let [min, max] = [min, max].map(|time| DurationSpec::try_from(time.to_owned()));
        Ok(Self(min?.0, max?.0))
    }
}

impl From<LatencyRange> for String {
    fn from(LatencyRange(min, max): LatencyRange) -> Self {
        let [min, max] = [min, max].map(|time| Self::from(DurationSpec(time)));
        format!("{min}..{max}")
    }
}

/// A latency distribution.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "dist", rename_all = "snake_case", deny_unknown_fields)]
pub enum DistributionSpec {
    /// Must be `lognormal`, which fits most real networks.
    #[serde(rename = "lognormal")]
    LogNormal {
        /// Median latency.
        median: DurationSpec,
        /// 99th percentile latency.
        p99: DurationSpec,
    },
}

impl LatencySpec {
    fn latency(&self) -> Latency {
        match self {
            Self::Range(LatencyRange(min, max)) => Latency::between(*min, *max),
            Self::Drawn(DistributionSpec::LogNormal { median, p99 }) => {
                Latency::lognormal(median.0, p99.0)
            }
        }
    }
}

/// A loss rate such as `5%`, or bursty loss such as
/// `{turns_bad: 1%, turns_good: 5%, loss_when_bad: 90%}`.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "expected a loss: 5% or {turns_bad: 1%, turns_good: 5%, loss_when_bad: 90%}"
)]
pub enum LossSpec {
    /// Every packet is equally likely to be lost.
    Even(Percentage),
    /// Bursty loss following the Gilbert-Elliott model, in which a path can switch between good and
    /// bad before each packet.
    Bursts {
        /// Probability of a good path turning bad.
        turns_bad: Percentage,
        /// Probability of a bad path turning good.
        turns_good: Percentage,
        /// Loss rate while the path is bad (default: `100%`).
        loss_when_bad: Option<Percentage>,
    },
}

impl LossSpec {
    fn loss(self) -> LossModel {
        match self {
            Self::Even(rate) => LossModel::Uniform(rate.0),
            Self::Bursts {
                turns_bad,
                turns_good,
                loss_when_bad,
            } => LossModel::Burst {
                turns_bad: turns_bad.0,
                turns_good: turns_good.0,
                loss_when_bad: loss_when_bad.map_or(Probability::ALWAYS, |share| share.0),
            },
        }
    }
}
