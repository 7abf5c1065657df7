//! Configuration for the membership state machine.

use std::net::SocketAddr;
use std::time::Duration;

use crate::crypto::Token;
use crate::interface::ContactPoint;
use phalanx_common::Timestamp;
use phalanx_gossip::member::{ClusterName, MemberId, Metadata, Role};
use phalanx_gossip::swim::SwimConfig;
use phalanx_trust::TlsContext;

/// Describes the local node and the rules it applies to its peers.
#[derive(Clone, Debug)]
pub struct MembershipOptions {
    /// How this node presents itself to the cluster.
    pub local: LocalMemberConfig,
    /// The cluster's full name. Peers that use a different name are refused.
    pub cluster: ClusterName,
    /// This node's certificate, or `None` if TLS is disabled.
    pub certificate: Option<LocalCertificate>,
    /// Settings for failure detection, gossip and syncs.
    pub membership: SwimConfig,
    /// How long a handshake may take, and how long a sync may go without progress.
    pub handshake_timeout: Duration,
    /// Whether to verify a joiner's advertised address by dialing it back.
    pub dial_back: DialBackPolicy,
    /// Whether the contact points list every member, which gives them the last word on reachability.
    pub contact_points_complete: bool,
    /// Whether to keep retrying even if most contact points refuse this node permanently.
    pub join_retry_refused: bool,
    /// Whether this node may become ready even if its contact points disagree with it about using
    /// TLS.
    ///
    /// This is needed to turn TLS on or off with a rolling update, which waits for each node to
    /// become ready before moving on. Until the update completes, the TLS and plaintext nodes form
    /// separate clusters.
    pub ready_on_tls_mismatch: bool,
    /// The node doesn't become ready for the first time until this many members are live, including
    /// the node itself.
    pub ready_members: usize,
    /// What to do when a member's certificate expires.
    pub expired_member: CertExpiryPolicy,
    /// How often to re-verify members' certificates.
    ///
    /// If `None`, they are only re-verified when new certificates are loaded or the wall clock is
    /// stepped. Expiry is detected regardless of this setting.
    pub trust_age_max: Option<Duration>,
    /// An optional shared secret that both sides of a join must know.
    pub token: Option<Token>,
    /// The members that count towards quorum, whether or not they are running. At most
    /// [`VOTERS_MAX`](crate::VOTERS_MAX) are allowed.
    pub voters: Vec<MemberId>,
    /// Whether the driver serves message connections. If it doesn't, they are refused with
    /// `MessagingDisabled`.
    pub messaging: bool,
}

/// Whether a contact point connects back to a joining node to check its advertised address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DialBackPolicy {
    /// Dial the advertised address, whichever host it points to, and refuse the node unless it
    /// answers there.
    #[default]
    Any,
    /// Admit the node without checking its address. This is meant for service meshes, where a node
    /// may not be reachable until it is ready.
    Off,
}

/// A summary of the certificate this node presents to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalCertificate {
    /// The certificate's SHA-256 fingerprint.
    pub leaf: [u8; 32],
    /// The SHA-256 hash of the certificate together with the CAs that are presented above it.
    pub chain: [u8; 32],
    /// The SHA-256 hash of the certificate's public key.
    pub key: [u8; 32],
    /// When the certificate expires.
    pub not_after: Timestamp,
}

impl From<&TlsContext> for LocalCertificate {
    fn from(trust: &TlsContext) -> Self {
        Self {
            leaf: *trust.leaf_sha256().as_bytes(),
            chain: *trust.chain_sha256().as_bytes(),
            key: *trust.key_sha256().as_bytes(),
            not_after: trust.not_after(),
        }
    }
}

/// What to do when a member's certificate expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum CertExpiryPolicy {
    /// Remove the member from the view until it presents a valid certificate.
    Evict,
    /// Refuse the member's connections, but let it stay in the view and keep gossiping.
    ///
    /// It will still be expelled if you revoke its certificate or CA, or stop trusting that CA.
    #[default]
    Keep,
}

/// How the local node presents itself to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalMemberConfig {
    /// The node's member id.
    pub id: MemberId,
    /// The node's role in the cluster.
    pub role: Role,
    /// The address other members should use to reach this node, over both TCP and UDP.
    pub advertised: SocketAddr,
    /// The advertised host name, if any. When host name verification is enabled, the node's
    /// certificate must be valid for it.
    pub host: Option<String>,
    /// Whether the node uses UDP.
    pub udp: bool,
    /// The UDP port on the `advertised` host that accepts QUIC message connections, or `None` to
    /// disable them. Ignored without TLS.
    pub quic: Option<u16>,
    /// The node's initial metadata.
    pub metadata: Metadata,
}

impl LocalMemberConfig {
    /// Formats the advertised address as `host:port` for the signed identity, preferring the host
    /// name to the IP address.
    pub(crate) fn advertised_text(&self) -> String {
        match &self.host {
            Some(host) => ContactPoint {
                host: host.clone(),
                port: self.advertised.port(),
            }
            .to_string(),
            None => self.advertised.to_string(),
        }
    }
}
