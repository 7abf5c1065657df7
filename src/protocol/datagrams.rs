//! Validates incoming datagrams and seals outgoing ones.
//!
//! A datagram's body is only processed if it passes these checks:
//!
//! 1. Its protocol, cluster and TLS mode match ours.
//! 2. It is addressed to this node.
//! 3. With TLS, the sender is a member whose certificate we still trust, and the tag is valid under
//!    the secret we share with it.
//! 4. With TLS, its sequence number hasn't been seen before.
//!
//! Datagrams that fail a check are counted by reason and never answered.

use crate::context::MembershipContext;
use crate::crypto::{ReplayWindows, SequenceCounter};
use crate::identities::IdentityVerifier;
use crate::interface::MembershipOutput;
use phalanx_gossip::member::{ClusterName, Generation, MemberId};
use phalanx_gossip::swim::{Channel, GossipBodyError};
use phalanx_gossip::wire::codec::DecodeError;
use phalanx_gossip::wire::datagram::{self, Datagram, DatagramHeader};
use phalanx_gossip::wire::hash::cluster_hash;
use phalanx_gossip::wire::message::{GossipBody, MessageKind};

/// Why a datagram was dropped. Dropped datagrams have no effect unless noted otherwise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DatagramError {
    /// The datagram belongs to another protocol or has an invalid body. Any updates before the
    /// invalid part are still applied.
    #[error("malformed datagram")]
    Malformed(#[from] DecodeError),
    /// One of the two nodes has TLS enabled and the other doesn't.
    #[error("datagram uses the other TLS mode")]
    OtherMode,
    /// The datagram is for a cluster with a different name or id.
    #[error("datagram belongs to another cluster")]
    OtherCluster,
    /// The tag doesn't verify, so the datagram was forged or corrupted in transit.
    #[error("datagram failed authentication")]
    Tag,
    /// The datagram is addressed to another member.
    #[error("datagram is addressed to {recipient}")]
    OtherRecipient {
        /// The intended recipient's member id.
        recipient: String,
    },
    /// The datagram is a duplicate or is too old for the replay window.
    #[error("datagram {sequence} is a duplicate or older than the replay window")]
    Replayed {
        /// The datagram's sequence number.
        sequence: u64,
    },
    /// The sender isn't a member, or one of the updates is invalid. See [`GossipBodyError`] for
    /// what happens to the rest of the datagram.
    #[error(transparent)]
    Body(#[from] GossipBodyError),
    /// The node hasn't started yet or has already stopped.
    #[error("the node is not running")]
    NotRunning,
}

/// Datagram counters, cumulative since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DatagramStats {
    /// Datagrams sent.
    pub sent: u64,
    /// Bytes sent.
    pub sent_bytes: u64,
    /// Datagrams received and accepted.
    pub received: u64,
    /// Bytes received in accepted datagrams.
    pub received_bytes: u64,
    /// Datagrams that couldn't be decoded, or that arrived while the node wasn't running.
    pub malformed: u64,
    /// Datagrams dropped because of a TLS mode mismatch.
    pub other_mode: u64,
    /// Datagrams intended for another cluster.
    pub other_cluster: u64,
    /// Datagrams that failed authentication.
    pub bad_tag: u64,
    /// Datagrams addressed to another member.
    pub other_recipient: u64,
    /// Datagrams from non-members, or from a generation other than the member's current one.
    pub unknown_sender: u64,
    /// Datagrams dropped as duplicates or as too old for the replay window.
    pub replayed: u64,
    /// Sent datagrams by message kind, in the order of [`MessageKind::ALL`].
    pub sent_by_kind: [TrafficStats; MessageKind::ALL.len()],
    /// Accepted datagrams by message kind, in the same order as `sent_by_kind`.
    pub received_by_kind: [TrafficStats; MessageKind::ALL.len()],
}

/// Traffic counters for one kind of message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficStats {
    /// The number of datagrams.
    pub datagrams: u64,
    /// Their total size in bytes.
    pub bytes: u64,
}

impl TrafficStats {
    fn add(traffic: &mut [Self; MessageKind::ALL.len()], kind: Option<MessageKind>, len: usize) {
        if let Some(kind) = kind {
            let traffic = &mut traffic[kind as usize];
            traffic.datagrams += 1;
            traffic.bytes += len as u64;
        }
    }
}

#[derive(Debug)]
pub(super) struct DatagramCodec {
    /// Hash of the cluster name.
    cluster: u64,
    /// The generation that `sequence` is counting for.
    generation: Generation,
    sequence: SequenceCounter,
    replay: ReplayWindows,
    stats: DatagramStats,
}

impl DatagramCodec {
    pub(super) fn new(cluster: &ClusterName, generation: Generation) -> Self {
        Self {
            cluster: cluster_hash(cluster),
            generation,
            sequence: SequenceCounter::default(),
            replay: ReplayWindows::default(),
            stats: DatagramStats::default(),
        }
    }

    pub(super) const fn stats(&self) -> DatagramStats {
        self.stats
    }

    pub(super) fn forget(&mut self, id: &MemberId) {
        self.replay.forget(id);
    }
}

// Receiving.
impl DatagramCodec {
    /// Validates a datagram, hands its body to the failure detector and updates the counters.
    pub(super) fn receive(
        &mut self,
        context: &mut MembershipContext,
        identities: &mut IdentityVerifier,
        payload: &[u8],
    ) -> Result<(), DatagramError> {
        let result = self.open(context, identities, payload);
        match &result {
            Ok(()) => {
                self.stats.received += 1;
                self.stats.received_bytes += payload.len() as u64;
            }
            Err(error) => self.count(error),
        }
        result
    }

    fn open(
        &mut self,
        context: &mut MembershipContext,
        identities: &mut IdentityVerifier,
        payload: &[u8],
    ) -> Result<(), DatagramError> {
        if !context.local.is_active() {
            return Err(DatagramError::NotRunning);
        }
        let datagram = datagram::parse(payload)?;
        let header = datagram.header;
        self.authenticate(context, identities, &datagram)?;
        self.check_replay(context, &header)?;
        let body = GossipBody::decode(datagram.body)?;
        let sender = header.sender;
        let generation = header.generation;
        identities.receive_body(context, sender, generation, Channel::Datagram, &body)?;
        let received = &mut self.stats.received_by_kind;
        TrafficStats::add(received, MessageKind::of(datagram.body), payload.len());
        Ok(())
    }

    fn authenticate(
        &self,
        context: &MembershipContext,
        identities: &mut IdentityVerifier,
        datagram: &Datagram<'_>,
    ) -> Result<(), DatagramError> {
        let header = datagram.header;
        if header.is_tagged != context.is_tls() {
            return Err(DatagramError::OtherMode);
        }
        if header.cluster != self.cluster {
            return Err(DatagramError::OtherCluster);
        }
        if header.recipient != context.options.local.id.as_str() {
            return Err(DatagramError::OtherRecipient {
                recipient: header.recipient.to_owned(),
            });
        }
        let Some(tag) = datagram.tag else {
            return Ok(());
        };
        let secret = identities.pair_secret(context, header.sender);
        let (expected, secret) = secret.ok_or(GossipBodyError::UnknownSender)?;
        let got = header.generation;
        if got != expected {
            return Err(GossipBodyError::GenerationMismatch { got, expected }.into());
        }
        let is_valid = secret.verify(datagram.covered, &tag);
        is_valid.then_some(()).ok_or(DatagramError::Tag)
    }

    /// Rejects replayed datagrams from members. The check is skipped without TLS, where sequence
    /// numbers could simply be forged, and for non-members, which have no replay window.
    fn check_replay(
        &mut self,
        context: &MembershipContext,
        header: &DatagramHeader<'_>,
    ) -> Result<(), DatagramError> {
        if !context.is_tls() {
            return Ok(());
        }
        let generation = header.generation;
        let sequence = header.sequence;
        let sender = context
            .swim
            .member(header.sender)
            .filter(|member| member.record().generation == generation);
        match sender.map(|member| self.replay.accept(member.id(), generation, sequence)) {
            Some(false) => Err(DatagramError::Replayed { sequence }),
            Some(true) | None => Ok(()),
        }
    }

    fn count(&mut self, error: &DatagramError) {
        let stats = &mut self.stats;
        let counter = match error {
            DatagramError::Malformed(_) | DatagramError::NotRunning => &mut stats.malformed,
            DatagramError::OtherMode => &mut stats.other_mode,
            DatagramError::OtherCluster => &mut stats.other_cluster,
            DatagramError::Tag => &mut stats.bad_tag,
            DatagramError::OtherRecipient { .. } => &mut stats.other_recipient,
            DatagramError::Replayed { .. } => &mut stats.replayed,
            DatagramError::Body(GossipBodyError::Malformed(_)) => &mut stats.malformed,
            DatagramError::Body(_) => &mut stats.unknown_sender,
        };
        *counter += 1;
    }
}

// Sending.
impl DatagramCodec {
    /// Sends a body to a member as a datagram. If either side has UDP disabled, the body is
    /// returned so the caller can send it over a connection.
    pub(super) fn send(
        &mut self,
        context: &mut MembershipContext,
        identities: &mut IdentityVerifier,
        to: &MemberId,
        body: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let member = context.swim.member(to.as_str())?;
        let record = member.record();
        let addr = record.addr;
        let own = &context.options.local;
        if !(record.udp && own.udp) {
            return Some(body);
        }
        // We've taken over the member's old address, so the datagram would just come back to us.
        if addr == own.advertised {
            return None;
        }
        let kind = MessageKind::of(&body);
        let payload = self.seal(context, identities, to, body)?;
        self.stats.sent += 1;
        self.stats.sent_bytes += payload.len() as u64;
        TrafficStats::add(&mut self.stats.sent_by_kind, kind, payload.len());
        context.emit(MembershipOutput::Transmit { to: addr, payload });
        None
    }

    /// Adds the header and tag to a body in place, using its spare capacity to avoid a copy.
    ///
    /// With TLS, returns `None` if the recipient's identity is unknown or has been rejected.
    pub(super) fn seal(
        &mut self,
        context: &MembershipContext,
        identities: &mut IdentityVerifier,
        to: &MemberId,
        body: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let tls = context.is_tls();
        let sender = context.options.local.id.as_str();
        // Each generation has its own sequence.
        if self.generation != context.local.generation() {
            (self.generation, self.sequence) =
                (context.local.generation(), SequenceCounter::default());
        }
        let header = DatagramHeader {
            cluster: self.cluster,
            is_tagged: tls,
            sender,
            generation: self.generation,
            recipient: to.as_str(),
            sequence: self.sequence.advance(),
        };
        let body_len = body.len();
        let mut payload = body;
        payload.reserve_exact(datagram::overhead(sender, to.as_str(), tls));
        datagram::encode_header(&header, &mut payload);
        payload.rotate_left(body_len);
        if tls {
            let (_, secret) = identities.pair_secret(context, to.as_str())?;
            let tag = secret.tag(&payload);
            payload.extend_from_slice(&tag);
        }
        Some(payload)
    }
}
