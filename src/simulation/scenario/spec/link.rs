//! [`LinkSpec`]: the properties of links between nodes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::selector::NodeSelector;
use super::units::{BitRate, ByteSize, DurationSpec, Percentage};
use crate::{Bandwidth, FaultEffect, Latency, LinkConfig, LossModel, Probability};

/// Properties of the links from some nodes to others. A missing property does not change. At first,
/// all links are those of a quiet local network.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct LinkSpec {
    /// The senders (default: all nodes).
    pub from: Option<NodeSelector>,
    /// The receivers (default: all nodes).
    pub to: Option<NodeSelector>,
    /// True if the way back changes too.
    pub both_ways: bool,
    /// The time that a packet takes.
    pub latency: Option<LatencySpec>,
    /// The packets that are lost. TCP sends a lost segment again, so it arrives late.
    pub loss: Option<LossSpec>,
    /// The share of datagrams that arrive twice.
    pub duplicate: Option<Percentage>,
    /// The share of packets that take a second latency, so that others overtake them.
    pub reorder: Option<Percentage>,
    /// The number of bits that pass in a second.
    pub bandwidth: Option<BitRate>,
    /// The number of bytes that can wait for bandwidth (default: `256KB`).
    pub queue: Option<ByteSize>,
    /// The longest IP packet that passes, in bytes. Longer datagrams are lost.
    pub mtu: Option<ByteSize>,
}

const DEFAULT_QUEUE_SIZE: ByteSize = ByteSize(256 * 1024);

impl LinkSpec {
    /// Returns everything that it changes.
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

    /// Returns `link` with these changes.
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

/// The time that a packet takes: one time such as `5ms`, a range such as `1ms..5ms`, or a
/// distribution.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(
    untagged,
    expecting = "a latency is 1ms, 1ms..5ms, or {dist: lognormal, median: 40ms, p99: 60ms}"
)]
pub enum LatencySpec {
    /// A time between the first and the second. All are equally likely.
    Range(#[cfg_attr(test, schemars(with = "String"))] LatencyRange),
    /// A time from a distribution.
    Drawn(DistributionSpec),
}

/// The shortest and the longest time.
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

/// A distribution of latencies.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "dist", rename_all = "snake_case", deny_unknown_fields)]
pub enum DistributionSpec {
    /// The logarithms of the latencies follow a bell curve, as in most real networks.
    #[serde(rename = "lognormal")]
    LogNormal {
        /// Half of all packets take at most this time.
        median: DurationSpec,
        /// 99 of 100 packets take at most this time.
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

/// The packets that are lost: a share such as `5%`, or bursts.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "a loss is 5%, or {turns_bad: 1%, turns_good: 5%, loss_when_bad: 90%}"
)]
pub enum LossSpec {
    /// Each packet is equally likely to be lost.
    Even(Percentage),
    /// Bursts of losses, as in the model of Gilbert and Elliott. A path is good or bad, and may
    /// change before each packet.
    Bursts {
        /// The probability that a good path turns bad.
        turns_bad: Percentage,
        /// The probability that a bad path turns good.
        turns_good: Percentage,
        /// The share of packets that a bad path loses (default: all).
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
