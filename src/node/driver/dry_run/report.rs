//! The results of a dry run, broken down by contact point and address.

use std::fmt;
use std::io;
use std::net::SocketAddr;

use super::clock_skew::ClockSkew;
use super::own_certificate::OwnCertificate;
use crate::transport::tls::parameters::TlsParameters;
use phalanx_gossip::member::{ClusterOrigin, ContactPoint, MemberId};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_trust::VerifiedPeer;

/// What would happen if a node tried to join its cluster.
#[derive(Debug)]
#[non_exhaustive]
pub struct DryRunReport {
    /// The node's member id.
    pub id: MemberId,
    /// The address the node listens on. The dry run has already released any port it bound.
    pub bound: SocketAddr,
    /// The address the node advertises.
    pub advertised: SocketAddr,
    /// Whether a UDP port was bound. This doesn't show that datagrams get through, since members
    /// ignore datagrams from non-members.
    pub udp: bool,
    /// Whether the node is already running, in which case the dry run used a different port.
    pub is_running: bool,
    /// The node's certificate, or `None` without TLS.
    pub certificate: Option<OwnCertificate>,
    /// Whether the node would form its own cluster and become ready after a TLS mismatch with every
    /// reachable contact point.
    pub ready_on_tls_mismatch: bool,
    /// The contact points in the configured order, each with one attempt per address.
    pub contacts: Vec<(ContactPoint, Vec<DryRunAttempt>)>,
}

/// The result of trying one of a contact point's addresses.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DryRunAttempt {
    /// The address, or `None` if the contact point's name didn't resolve.
    pub addr: Option<SocketAddr>,
    /// The negotiated TLS parameters, if any.
    pub session: Option<TlsParameters>,
    /// The responding node's certificate, if it is trusted.
    pub certificate: Option<VerifiedPeer>,
    /// The responding node's member id, if it was authenticated.
    pub member: Option<MemberId>,
    /// The responding node's cluster, or `None` if it wasn't authenticated or has never met another
    /// member.
    pub origin: Option<ClusterOrigin>,
    /// Whether the address is this node's own, which doesn't count as a failure.
    pub is_itself: bool,
    /// Why the join would fail, or `None` if it would succeed.
    pub failure: Option<DryRunFailure>,
    /// The clock skew between the two nodes, if it is known and significant.
    pub skew: Option<ClockSkew>,
}

/// Why a join would fail.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DryRunFailure {
    /// The step that failed.
    pub step: DryRunStep,
    /// The refusal code.
    pub code: RefusalCode,
    /// Why the contact point couldn't dial back.
    pub cause: Option<RefusalCode>,
    /// The address that the contact point failed to dial back.
    pub dialed_back: Option<SocketAddr>,
    /// `true` if this node refused or couldn't reach the peer, and `false` if the peer refused this
    /// node.
    pub by_us: bool,
    /// Further details, if available.
    pub detail: Option<String>,
}

/// The steps of a join, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DryRunStep {
    /// Looking up the contact point's name.
    Resolve,
    /// Opening a TCP connection.
    Connect,
    /// The TLS handshake.
    Secure,
    /// Both sides prove their identity.
    Authenticate,
    /// The contact point checks the join request.
    Validate,
    /// The contact point connects to the advertised address.
    DialBack,
}

impl fmt::Display for DryRunStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Resolve => "resolve",
            Self::Connect => "connect",
            Self::Secure => "secure",
            Self::Authenticate => "authenticate",
            Self::Validate => "validate",
            Self::DialBack => "dial back",
        })
    }
}

impl DryRunAttempt {
    pub(crate) const fn new(addr: Option<SocketAddr>) -> Self {
        Self {
            addr,
            session: None,
            certificate: None,
            member: None,
            origin: None,
            is_itself: false,
            failure: None,
            skew: None,
        }
    }

    /// Creates a failed attempt for a contact point whose name didn't resolve.
    pub(crate) fn unresolved(error: &io::Error) -> Self {
        Self {
            failure: Some(DryRunFailure {
                step: DryRunStep::Resolve,
                code: RefusalCode::Unreachable,
                detail: Some(error.to_string()),
                ..DryRunFailure::new()
            }),
            ..Self::new(None)
        }
    }
}

impl DryRunFailure {
    /// Creates the default failure, for a peer that didn't respond in time.
    pub(crate) const fn new() -> Self {
        Self {
            step: DryRunStep::Connect,
            code: RefusalCode::HandshakeTimeout,
            cause: None,
            dialed_back: None,
            by_us: true,
            detail: None,
        }
    }
}

impl DryRunReport {
    /// Iterates over the attempts for all contact points.
    pub fn attempts(&self) -> impl Iterator<Item = &DryRunAttempt> {
        self.contacts.iter().flat_map(|(_, attempts)| attempts)
    }

    /// Returns the other members that use the same key as this node.
    pub fn sharing_our_key(&self) -> impl Iterator<Item = &MemberId> {
        let own = self.certificate.as_ref().map(|own| own.key_sha256);
        self.attempts().filter_map(move |attempt| {
            let theirs = attempt.certificate.as_ref().map(|peer| *peer.key_sha256());
            let id = attempt.member.as_ref().filter(|id| **id != self.id)?;
            (theirs.is_some() && theirs == own).then_some(id)
        })
    }

    /// Returns whether every node that responded refused this one because only one side has TLS
    /// enabled.
    #[must_use]
    pub fn is_tls_mode_mismatch(&self) -> bool {
        let mut answered = self
            .attempts()
            .filter(|attempt| !attempt.is_itself)
            .map(|attempt| attempt.failure.as_ref().map(|failure| failure.code))
            .filter(|code| *code != Some(RefusalCode::Unreachable))
            .peekable();
        answered.peek().is_some()
            && answered.all(|code| code == Some(RefusalCode::SecurityMismatch))
    }

    /// Returns whether the node could join through every contact point address other than its own.
    #[must_use]
    pub fn is_success(&self) -> bool {
        self.attempts().all(|attempt| attempt.failure.is_none())
    }
}
