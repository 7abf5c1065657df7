//! Admission settings and the local node's identity.

use std::net::SocketAddr;
use std::time::Duration;

use crate::crypto::{GossipKeyPair, JoinToken};
use phalanx_gossip::member::{Generation, MemberId};
use phalanx_gossip::wire::hello::SignedIdentity;

/// Configuration for handshakes and joins.
#[derive(Clone, Debug)]
pub struct AdmissionOptions {
    /// The cluster name. Peers that use a different name are refused.
    pub cluster: String,
    /// An optional cluster id. Two nodes refuse each other if both set one and the ids differ.
    pub cluster_id: Option<String>,
    /// This node's member id.
    pub id: MemberId,
    /// This node's advertised address. Joiners that advertise the same address are refused.
    pub advertised: SocketAddr,
    /// Whether TLS is enabled. It applies either to all connections or to none.
    pub tls: bool,
    /// How long the handshake may take once a connection is open. Also applies to each subsequent
    /// step of a join.
    pub handshake_timeout: Duration,
    /// Whether to verify a joiner's advertised address by dialing it back.
    pub dial_back: DialBackPolicy,
    /// An optional shared secret that both sides of a join must prove they know.
    pub token: Option<JoinToken>,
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

/// A node's identity for one generation.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    /// Distinguishes this run of the node from earlier and later runs with the same id.
    pub generation: Generation,
    /// The node's encoded record, which is sent in join requests.
    pub record: Vec<u8>,
    /// The node's credentials, or `None` if TLS is disabled.
    pub credentials: Option<GossipCredentials>,
}

/// The credentials a node uses to authenticate itself when TLS is enabled.
#[derive(Clone, Debug)]
pub struct GossipCredentials {
    /// The current generation's gossip key pair.
    pub key_pair: GossipKeyPair,
    /// The signed identity that binds the key pair to the node's certificate.
    pub signed_identity: SignedIdentity,
}
