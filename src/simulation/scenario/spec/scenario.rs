//! [`Scenario`] and its parts.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::certificate::CertificateSpec;
use super::expectations::Expectations;
use super::link::LinkSpec;
use super::selector::NodeSelector;
use super::settings::ConfigOverrides;
use super::timeline::TimelineEntry;
use super::units::DurationSpec;
use phalanx_gossip::member::Role;

/// A simulated cluster, its faults, and the conditions that must hold.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The version of this format: 1, which is the default.
    #[serde(default = "default_version")]
    pub version: u32,
    /// The name of the file without `.yaml`, which is the default.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// One or two sentences about the faults and the result that must follow.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// The cost of a run (default: `quick`).
    #[serde(default)]
    pub cost: ScenarioCost,
    /// The length of a run, in virtual time (default: until a minute after the last fault, or
    /// longer if an expectation needs that).
    #[serde(default, skip_serializing_if = "DurationSpec::is_zero")]
    pub duration: DurationSpec,
    /// The nodes of which the cluster consists.
    pub nodes: NodesSpec,
    /// The network between the nodes.
    #[serde(default)]
    pub network: NetworkSpec,
    /// The faults and their times.
    #[serde(default)]
    pub timeline: Vec<TimelineEntry>,
    /// The conditions that must hold, in addition to the invariants (default: in the end, each
    /// running node sees exactly the running nodes).
    #[serde(default = "Expectations::right_views_in_the_end")]
    pub expect: Expectations,
}

impl Scenario {
    /// The length of a scenario that states none, while it is checked and planned. It is longer
    /// than any run, but shorter than the end of an entry that never ends.
    pub(crate) const UNLIMITED: DurationSpec = DurationSpec(Duration::from_secs(u32::MAX as u64));
}

const fn default_version() -> u32 {
    1
}

/// The CPU time of a run in a release build.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ScenarioCost {
    /// A fraction of a second.
    #[default]
    Quick,
    /// Often seconds or more. Without `--large`, only the first seed runs.
    Large,
}

/// The nodes `n1`, `n2` and so on. Write either `count` or `groups`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NodesSpec {
    /// The number of nodes, if all are alike.
    pub count: Option<u32>,
    /// Groups of nodes with different settings.
    pub groups: Vec<GroupSpec>,
    /// The contact points of all nodes (default: `n1`).
    pub contacts: Option<NodeSelector>,
    /// True if the nodes use TLS.
    pub tls: bool,
    /// The certificates of the nodes, if they use TLS.
    pub certificate: CertificateSpec,
    /// Settings of all nodes, as in a configuration file.
    pub config: Option<ConfigOverrides>,
    /// The times at which the nodes start.
    pub start: StartSchedule,
    /// The time that a node needs for each datagram and each frame. The next one waits.
    pub service_time: DurationSpec,
}

/// Nodes with the same settings. A key that is missing here has its value from `nodes`.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// The name for `group:NAME`.
    pub name: String,
    /// The number of nodes.
    pub count: u32,
    /// The zone, for `zone:NAME`.
    pub zone: Option<String>,
    /// `broker` (default) or `gateway`.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub role: Option<Role>,
    /// The contact points of these nodes.
    pub contacts: Option<NodeSelector>,
    /// True if these nodes use TLS.
    pub tls: Option<bool>,
    /// The certificates of these nodes.
    pub certificate: Option<CertificateSpec>,
    /// Settings that override those of all nodes.
    pub config: Option<ConfigOverrides>,
    /// The times at which these nodes start.
    pub start: Option<StartSchedule>,
}

/// The times at which nodes start.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct StartSchedule {
    /// The time at which the first node starts.
    pub at: DurationSpec,
    /// The time between the start of one node and the next.
    pub every: DurationSpec,
    /// The longest random delay of a start.
    pub jitter: DurationSpec,
    /// True if the nodes start only when the timeline starts them.
    pub later: bool,
}

/// The network between the nodes.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NetworkSpec {
    /// All links, except those in `links`.
    pub default: LinkSpec,
    /// Links that differ from `default`. If several entries fit a link, the last one counts.
    pub links: Vec<LinkSpec>,
}
