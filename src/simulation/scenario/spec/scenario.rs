//! The top-level structure of a scenario file.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::certificate::CertificateSpec;
use super::expectations::Expectations;
use super::fault::FaultSpec;
use super::link::LinkSpec;
use super::overrides::ConfigOverrides;
use super::selector::NodeSelector;
use super::timeline::TimelineEntry;
use super::units::DurationSpec;
use phalanx_gossip::member::Role;

/// A simulated cluster, the faults it suffers and the expected outcome.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Format version (default: 1, the only version).
    #[serde(default = "default_version")]
    pub version: u32,
    /// Scenario name. If set, it must match the default, which is the file name without `.yaml`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// A short description of the scenario.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// How expensive a run is (default: `quick`).
    #[serde(default)]
    pub cost: ScenarioCost,
    /// Virtual run time (default: until a minute after the last fault, or longer if an expectation
    /// requires it). Slower timers stretch that minute, and a minority that stays cut off gets time
    /// to drop its peers.
    #[serde(default, skip_serializing_if = "DurationSpec::is_zero")]
    pub duration: DurationSpec,
    /// The nodes to simulate.
    pub nodes: NodesSpec,
    /// Initial link properties.
    #[serde(default, deserialize_with = "super::deserialize::or_empty")]
    pub network: NetworkSpec,
    /// The faults to inject.
    #[serde(default, deserialize_with = "super::deserialize::or_empty")]
    pub timeline: Vec<TimelineEntry>,
    /// Conditions to check (default: `views: components` at the end of the run).
    #[serde(
        default = "Expectations::right_views_in_the_end",
        deserialize_with = "super::deserialize::or_empty"
    )]
    pub expect: Expectations,
}

impl Scenario {
    /// A placeholder duration, used to validate and plan scenarios that don't set one.
    ///
    /// It is longer than any real run, but still falls before the end time of a never-ending entry.
    pub(crate) const UNLIMITED: DurationSpec = DurationSpec(Duration::from_secs(u32::MAX as u64));

    /// Returns the settings that the timeline's restarts override.
    pub(crate) fn restart_configs(&self) -> impl Iterator<Item = &ConfigOverrides> {
        self.timeline.iter().filter_map(|entry| match &entry.what {
            FaultSpec::Restart(restart) => restart.config.as_ref(),
            _ => None,
        })
    }
}

const fn default_version() -> u32 {
    1
}

/// CPU time per run in a release build.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ScenarioCost {
    /// Under a second.
    #[default]
    Quick,
    /// Often seconds or more. Only the first seed runs unless you pass `--large`.
    Large,
}

/// The cluster's nodes. Set either `count` or `groups`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NodesSpec {
    /// Number of identical nodes.
    pub count: Option<u32>,
    /// Groups with their own settings.
    #[serde(deserialize_with = "super::deserialize::or_empty")]
    pub groups: Vec<GroupSpec>,
    /// Contact points (default: the `dns` name if there is one, otherwise `n1`).
    pub contacts: Option<NodeSelector>,
    /// Defines a DNS name that lists every running node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns: Option<DnsSpec>,
    /// Enables TLS.
    pub tls: bool,
    /// Certificates used with TLS.
    pub certificate: CertificateSpec,
    /// Settings for every node.
    pub config: Option<ConfigOverrides>,
    /// When the nodes start.
    pub start: StartSchedule,
    /// Processing time per datagram or frame. TLS handshakes and identity checks scale with it.
    pub service_time: DurationSpec,
}

/// A group of identical nodes. Omitted keys are inherited from `nodes`.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// Name used in `group:NAME`.
    pub name: String,
    /// Number of nodes.
    pub count: u32,
    /// Name used in `zone:NAME`.
    pub zone: Option<String>,
    /// `broker` (default) or `gateway`.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub role: Option<Role>,
    /// The group's contact points.
    pub contacts: Option<NodeSelector>,
    /// Whether the group uses TLS.
    pub tls: Option<bool>,
    /// The group's certificates.
    pub certificate: Option<CertificateSpec>,
    /// Overrides for `nodes.config`.
    pub config: Option<ConfigOverrides>,
    /// When the group starts.
    pub start: Option<StartSchedule>,
}

/// How far the DNS name lags behind the nodes. Partitions and pauses don't affect it.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct DnsSpec {
    /// Delay between a node starting and the name listing it.
    pub add_after: DurationSpec,
    /// Delay between a node stopping or vanishing and the name dropping it.
    pub remove_after: DurationSpec,
}

/// When nodes start.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct StartSchedule {
    /// When the first node starts.
    pub at: DurationSpec,
    /// Delay between nodes.
    pub every: DurationSpec,
    /// Maximum random delay.
    pub jitter: DurationSpec,
    /// Wait for a `start` entry in the timeline.
    pub later: bool,
}

/// Initial link properties.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NetworkSpec {
    /// Applies to every link.
    pub default: LinkSpec,
    /// Overrides for specific links. The last match wins.
    #[serde(deserialize_with = "super::deserialize::or_empty")]
    pub links: Vec<LinkSpec>,
}
