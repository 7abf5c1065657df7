//! The settings of a node for admission, and its identity.

use std::net::SocketAddr;
use std::time::Duration;

use serde::Deserialize;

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
    /// The addresses at which this node dials back joiners.
    pub dial_back: DialBackPolicy,
    /// The join token, if there is one. Both ends of a join must prove that they know it.
    pub token: Option<JoinToken>,
}

/// The policy for the address at which a contact point dials back a joiner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DialBackPolicy {
    /// The advertised address.
    Any,
    /// No dial-back. A joiner need not be reachable at its advertised address, and without TLS a
    /// node can impersonate another one.
    Off,
    /// The advertised address, but only if its host is the one from which the joiner's connection
    /// comes. An address of the other IP version is dialed after the joiner has answered at that
    /// host.
    SameHost,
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
