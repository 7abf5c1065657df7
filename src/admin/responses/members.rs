//! Members, and the connections between them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use phalanx_gossip::member::{ClusterInfo, MemberId, MemberState, Role};
use phalanx_gossip::swim::Member;
use phalanx_node::ConnectionInfo;
use phalanx_node::transport::tls::parameters::TlsParameters;
use phalanx_protocol::membership::{PeerProbeStats, QuorumCount, QuorumStatus};
use phalanx_time::{Timestamp, UtcDateTime};

/// A member, as the responding node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MemberView {
    /// The member id: `nodeId` of a broker, `memberId` of a gateway.
    pub id: String,
    /// True for the responding node itself.
    #[serde(rename = "self")]
    pub is_self: bool,
    /// `broker` or `gateway`.
    #[cfg_attr(test, schemars(with = "String"))]
    pub role: Role,
    /// The state of the member: `alive`, `suspect`, `dead` or `left`.
    #[cfg_attr(test, schemars(with = "String"))]
    pub state: MemberState,
    /// The time since which it has this state, in UTC (RFC 3339).
    pub since: String,
    /// Its advertised address, host and port.
    #[cfg_attr(test, schemars(with = "String"))]
    pub address: SocketAddr,
    /// The generation: its start in milliseconds since the Unix epoch.
    pub generation: u64,
    /// The incarnation, which the member raises in the same generation.
    pub incarnation: u32,
    /// The highest version of the protocol that it speaks. It differs between members during a
    /// rolling update.
    #[serde(default)]
    pub protocol: u8,
    /// True if it uses UDP.
    pub udp: bool,
    /// True if it responds over TCP, but datagrams between the two nodes are lost.
    pub udp_unreachable: bool,
    /// Only in `/members`: the cluster of the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterView>,
    /// Only in `/members`: the quorum status of the responding node, if it tracks a quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<QuorumView>,
    /// Only in `/members`: the members that have other voters than the responding node, each with
    /// its voters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub voter_mismatches: BTreeMap<String, Vec<String>>,
}

/// The quorum status of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct QuorumView {
    /// `majority`, `minority`, or `unknown` until the next probe of the voters has ended.
    #[cfg_attr(test, schemars(with = "String"))]
    pub status: QuorumStatus,
    /// The number of voters that respond.
    pub responding: usize,
    /// The number of all voters.
    pub voters: usize,
}

/// A cluster. Another cluster may have the same name, but not the same origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClusterView {
    /// The configured name.
    pub name: String,
    /// The origin of the cluster, in 8 hexadecimal digits, or null if the node has never met
    /// another member.
    pub origin: Option<String>,
    /// The time at which it was formed, in UTC (RFC 3339), by the clock of its first contact point.
    pub formed: Option<String>,
}

/// Connections and suspicions between members, as the responding node sees them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TopologyView {
    /// The member id of the responding node, which is one end of each entry of `links`.
    pub observer: String,
    /// Its cluster.
    pub cluster: ClusterView,
    /// The quorum status of the node, if it tracks a quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<QuorumView>,
    /// The expected number of brokers (`clusterSize`), or null if a gateway has none.
    pub cluster_size: Option<u32>,
    /// While the node is alone, why each contact point failed, by address or unresolved name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub contact_failures: BTreeMap<String, String>,
    /// The same as `/members`.
    pub members: Vec<MemberView>,
    /// The connections and probes between the responding node and each other live member, by id.
    pub links: Vec<PeerConnectivityView>,
    /// The suspect members.
    pub suspicions: Vec<SuspicionView>,
}

/// The connections and probes between the responding node and another member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PeerConnectivityView {
    /// The other member.
    pub member: String,
    /// The authenticated connections. Nodes open them when they need them.
    pub connections: Vec<ConnectionView>,
    /// The results of probes, or null before the first one has ended.
    pub probes: Option<ProbeStatsView>,
}

/// The results of a node's probes of another member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProbeStatsView {
    /// The number of probes that have ended.
    pub probes: u64,
    /// The number of them in which the member did not ack the direct ping in time.
    pub lost: u64,
    /// The last round-trip time in microseconds, or null if there was none.
    pub round_trip_micros: Option<u64>,
}

/// A suspect member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SuspicionView {
    /// Its member id.
    pub member: String,
    /// The members whose probes it missed.
    pub by: Vec<String>,
}

/// An authenticated connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConnectionView {
    /// The member at the other end.
    pub member: String,
    /// The address of the other end.
    #[cfg_attr(test, schemars(with = "String"))]
    pub peer: SocketAddr,
    /// True if the responding node opened it.
    pub dialed: bool,
    /// Its encryption, or null without TLS.
    pub tls: Option<TlsParametersView>,
    /// `quic` or `tcp`.
    pub transport: String,
    /// True if it carries messages and byte streams.
    pub has_messages: bool,
}

/// The encryption of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TlsParametersView {
    /// Always `TLS 1.3`.
    pub version: String,
    /// The cipher suite, such as `TLS13_AES_256_GCM_SHA384`.
    pub cipher_suite: String,
    /// The key exchange, such as `X25519MLKEM768`.
    pub key_exchange: String,
    /// True if quantum computers cannot decrypt a recording of it.
    pub post_quantum: bool,
}

impl MemberView {
    pub(crate) fn new(member: &Member, is_self: bool) -> Self {
        let record = member.record();
        // The node itself is alive since its generation began, whichever records it has issued.
        let since = match member.state() {
            MemberState::Alive if is_self => member
                .since()
                .min(Timestamp::from_millis(record.generation.get())),
            _ => member.since(),
        };
        Self {
            id: record.id.as_str().to_owned(),
            is_self,
            role: record.role,
            state: member.state(),
            since: UtcDateTime(since).to_string(),
            address: record.addr,
            generation: record.generation.get(),
            incarnation: record.incarnation.get(),
            protocol: record.protocols.max,
            udp: record.udp,
            udp_unreachable: member.is_udp_unreachable(),
            cluster: None,
            quorum: None,
            voter_mismatches: BTreeMap::new(),
        }
    }

    /// Returns the node itself, then the other members by id.
    pub(crate) fn all(members: &[Member]) -> Vec<Self> {
        let view = |(index, member)| Self::new(member, index == 0);
        members.iter().enumerate().map(view).collect()
    }
}

impl QuorumView {
    /// The count is from the last probe, and voters may have died since. They are left out, so that
    /// the count agrees with the members beside it. If the majority depends on them, only the next
    /// probe can tell the status.
    pub(crate) fn new(count: QuorumCount, live_voters: usize) -> Self {
        let responding = count.responding.min(live_voters);
        let status = match count.status {
            QuorumStatus::Majority if responding <= count.voters / 2 => QuorumStatus::Unknown,
            status => status,
        };
        Self {
            status,
            responding,
            voters: count.voters,
        }
    }
}

impl fmt::Display for QuorumView {
    /// Prints text like `with the majority: 3 of 3 voters respond`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            responding, voters, ..
        } = self;
        let status = match self.status {
            QuorumStatus::Majority => "with the majority",
            QuorumStatus::Minority => "without a majority",
            _ => {
                return write!(
                    f,
                    "quorum not known yet: the node is probing {voters} voters"
                );
            }
        };
        write!(f, "{status}: {responding} of {voters} voters respond")
    }
}

impl From<ClusterInfo> for ClusterView {
    fn from(ClusterInfo { name, origin }: ClusterInfo) -> Self {
        Self {
            name,
            origin: origin.map(|origin| origin.to_string()),
            formed: origin.map(|origin| UtcDateTime(origin.formed_at()).to_string()),
        }
    }
}

impl fmt::Display for ClusterView {
    /// Prints text like `zeebe-cluster, formed 2026-12-18 15:38:14Z (origin id 3f9c02a1)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.origin, &self.formed) {
            (Some(origin), Some(formed)) => {
                let formed = formed.replace('T', " ");
                write!(f, "{}, formed {formed} (origin id {origin})", self.name)
            }
            _ => write!(
                f,
                "{}, not formed yet, because the node has met no other",
                self.name
            ),
        }
    }
}

impl From<PeerProbeStats> for ProbeStatsView {
    fn from(stats: PeerProbeStats) -> Self {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        Self {
            probes: stats.probes,
            lost: stats.lost,
            round_trip_micros: stats.round_trip.map(micros),
        }
    }
}

impl From<(MemberId, Vec<MemberId>)> for SuspicionView {
    fn from((member, by): (MemberId, Vec<MemberId>)) -> Self {
        Self {
            member: member.to_string(),
            by: by.iter().map(ToString::to_string).collect(),
        }
    }
}

impl From<ConnectionInfo> for ConnectionView {
    fn from(connection: ConnectionInfo) -> Self {
        Self {
            member: connection.member.to_string(),
            peer: connection.peer,
            dialed: connection.is_dialed,
            tls: connection.session.as_ref().map(TlsParametersView::from),
            transport: connection.transport.to_string(),
            has_messages: connection.has_messages,
        }
    }
}

impl From<&TlsParameters> for TlsParametersView {
    fn from(session: &TlsParameters) -> Self {
        Self {
            version: session.version().to_owned(),
            cipher_suite: session.cipher_suite().to_owned(),
            key_exchange: session.key_exchange().to_owned(),
            post_quantum: session.is_post_quantum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_view_does_not_count_dead_voters() {
        let count = QuorumCount {
            status: QuorumStatus::Majority,
            responding: 3,
            voters: 3,
        };
        let texts = [3, 2, 1].map(|live| QuorumView::new(count, live).to_string());
        let expected = [
            "with the majority: 3 of 3 voters respond",
            "with the majority: 2 of 3 voters respond",
            "quorum not known yet: the node is probing 3 voters",
        ];
        assert_eq!(texts, expected);
    }
}
