//! [`DryRunReport`]: the results of a dry run, by contact point and address.

use std::io;
use std::net::SocketAddr;

use super::clock_skew::ClockSkew;
use super::own_certificate::OwnCertificate;
use crate::transport::tls::parameters::TlsParameters;
use phalanx_gossip::member::{ClusterOrigin, ContactPoint, MemberId};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_trust::VerifiedPeer;

/// The results of a dry run of a node's joins.
#[derive(Debug)]
#[non_exhaustive]
pub struct DryRunReport {
    /// The member id of the node.
    pub id: MemberId,
    /// The port that was bound for the dry run. It is free again.
    pub bound: SocketAddr,
    /// The address that the node advertises.
    pub advertised: SocketAddr,
    /// True if the UDP port is free. It is unknown whether datagrams arrive, because members answer
    /// only members.
    pub udp: bool,
    /// True if the node is already running, so that this test uses another port.
    pub is_running: bool,
    /// Its certificate, or `None` without TLS.
    pub certificate: Option<OwnCertificate>,
    /// True if all nodes that answer use the other mode (plaintext instead of TLS, or the reverse),
    /// and this node would be ready as a separate cluster.
    pub ready_on_tls_mismatch: bool,
    /// Its contact points in their order, each with the results of its addresses.
    pub contacts: Vec<(ContactPoint, Vec<DryRunAttempt>)>,
}

/// One address of a contact point.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DryRunAttempt {
    /// The address, or `None` if the name of the contact point does not resolve.
    pub addr: Option<SocketAddr>,
    /// The encryption of the connection, if there is any.
    pub session: Option<TlsParameters>,
    /// The certificate of the node that answered, if it is trusted.
    pub certificate: Option<VerifiedPeer>,
    /// The member id of the node that answered, after it was authenticated.
    pub member: Option<MemberId>,
    /// The cluster of the node that answered. `None` before the node is authenticated, or if it has
    /// never met another member.
    pub origin: Option<ClusterOrigin>,
    /// True if the address is the node's own. This is no failure.
    pub is_itself: bool,
    /// The reason why the join would fail, or `None`.
    pub failure: Option<DryRunFailure>,
    /// The difference between the clocks of the two nodes, if it is known and matters.
    pub skew: Option<ClockSkew>,
}

/// The reason why a join would fail.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DryRunFailure {
    /// The step that fails: `resolve`, `connect`, `secure` (the TLS handshake), `authenticate`
    /// (both ends prove their identity), `validate` (the contact point checks the join) or
    /// `dial back` (it connects to the advertised address).
    pub step: &'static str,
    /// The refusal code.
    pub code: RefusalCode,
    /// The reason why the contact point could not connect back.
    pub cause: Option<RefusalCode>,
    /// The address to which the contact point tried to connect, if that failed.
    pub dialed_back: Option<SocketAddr>,
    /// True if this node refuses the other or does not reach it. False if the other node refuses
    /// this one.
    pub by_us: bool,
    /// An explanation, if there is one.
    pub detail: Option<String>,
}

impl DryRunAttempt {
    /// Creates an attempt without a result.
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

    /// Creates the attempt for a contact point whose name does not resolve.
    pub(crate) fn unresolved(error: &io::Error) -> Self {
        Self {
            failure: Some(DryRunFailure {
                step: "resolve",
                code: RefusalCode::Unreachable,
                detail: Some(error.to_string()),
                ..DryRunFailure::new()
            }),
            ..Self::new(None)
        }
    }
}

impl DryRunFailure {
    /// Creates the failure of a node that has not answered in time.
    pub(crate) const fn new() -> Self {
        Self {
            step: "connect",
            code: RefusalCode::HandshakeTimeout,
            cause: None,
            dialed_back: None,
            by_us: true,
            detail: None,
        }
    }
}

impl DryRunReport {
    /// Returns the results of all addresses.
    pub fn attempts(&self) -> impl Iterator<Item = &DryRunAttempt> {
        self.contacts.iter().flat_map(|(_, attempts)| attempts)
    }

    /// Returns the other members that have the same key as this node.
    pub fn sharing_our_key(&self) -> impl Iterator<Item = &MemberId> {
        let own = self.certificate.as_ref().map(|own| own.key_sha256);
        self.attempts().filter_map(move |attempt| {
            let theirs = attempt.certificate.as_ref().map(|peer| *peer.key_sha256());
            let id = attempt.member.as_ref().filter(|id| **id != self.id)?;
            (theirs.is_some() && theirs == own).then_some(id)
        })
    }

    /// Returns whether all nodes that answer refuse this one because only one side has TLS.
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

    /// Returns whether the node can join at every address of every contact point, except its own.
    #[must_use]
    pub fn is_success(&self) -> bool {
        self.attempts().all(|attempt| attempt.failure.is_none())
    }
}
