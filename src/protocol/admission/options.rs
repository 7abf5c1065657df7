//! The settings of a node for admission, and its identity.

use std::net::SocketAddr;
use std::time::Duration;

use crate::crypto::{GossipKeyPair, JoinToken};
use phalanx_gossip::member::{Generation, MemberId};
use phalanx_gossip::wire::hello::SignedIdentity;

/// The settings of admission.
#[derive(Clone, Debug)]
pub struct AdmissionOptions {
    /// The name of the cluster. Nodes with another cluster name are refused.
    pub cluster: String,
    /// The id of the cluster. If both ends have one, the two must be equal.
    pub cluster_id: Option<String>,
    /// The member id of this node.
    pub id: MemberId,
    /// The advertised address of this node. A joiner with the same address is refused.
    pub advertised: SocketAddr,
    /// True if all connections use TLS, false if none does.
    pub tls: bool,
    /// The timeout for the handshake on an open connection, and for each step of a join after that.
    pub handshake_timeout: Duration,
    /// Whether this node dials joiners back.
    pub dial_back: DialBackPolicy,
    /// The join token, if there is one. Both ends of a join must prove that they know it.
    pub token: Option<JoinToken>,
}

/// Whether a contact point connects back to a joining node to check its advertised address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DialBackPolicy {
    /// Dial the advertised address, whichever host it names, and refuse a node that doesn't answer
    /// there.
    #[default]
    Any,
    /// Admit the node without checking its address. This is meant for service meshes, where a node
    /// may not be reachable until it is ready.
    Off,
}

/// The identity of a node in one generation.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    /// Distinguishes this run of the node from others with the same id.
    pub generation: Generation,
    /// The encoded record for join requests.
    pub record: Vec<u8>,
    /// The credentials of the node, or `None` without TLS.
    pub credentials: Option<GossipCredentials>,
}

/// The credentials with which a node authenticates if it has TLS.
#[derive(Clone, Debug)]
pub struct GossipCredentials {
    /// The gossip key pair of this generation.
    pub key_pair: GossipKeyPair,
    /// The identity that contains its public keys.
    pub signed_identity: SignedIdentity,
}
