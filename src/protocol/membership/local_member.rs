//! [`LocalNode`] has the generation, the stage and the identity of this node.
//!
//! ```text
//! Signing ──> Running ──> Leaving ──> Stopped
//!    └──<────────┘ a contact point requires a higher generation
//! ```
//!
//! With TLS, each generation has its own gossip key pair. The key of the node's certificate signs
//! an identity, which binds the key pair to the certificate. If the node gets a new certificate, it
//! signs another identity in the same generation.

use std::net::SocketAddr;

use super::context::MembershipContext;
use super::options::MembershipOptions;
use super::output::{Event, MembershipOutput};
use crate::admission::{self, GossipCredentials, NodeIdentity};
use crate::crypto::GossipKeyPair;
use phalanx_gossip::member::{
    Generation, IdentityDigest, Incarnation, Lifecycle, MemberRecord, MetadataVersion,
    ProtocolRange,
};
use phalanx_gossip::swim::RecordSigner;
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::hello::{IdentityClaims, SignedIdentity};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_gossip::wire::update::record_statement;
use phalanx_time::Timestamp;

/// This node. See the [module documentation](self).
#[derive(Debug)]
pub(super) struct LocalNode {
    stage: NodePhase,
    generation: Generation,
    /// True if the node is draining. This also applies to later generations.
    is_draining: bool,
    /// When the node stops waiting for acks of its leave.
    leave_deadline: Option<Timestamp>,
    /// The gossip key pair of this generation, with TLS.
    key_pair: Option<GossipKeyPair>,
    /// The claims that are being signed. `serial` is the serial number of the latest identity.
    pending_claims: Option<IdentityClaims>,
    serial: u32,
    credentials: Option<GossipCredentials>,
    /// The version of this node's record that admission presents to contact points.
    published: Option<(Generation, Incarnation)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodePhase {
    /// Its identity is being signed. Without TLS, there is no identity, and the node runs
    /// immediately.
    Signing,
    /// It runs the protocol.
    Running,
    /// It has announced its leave and waits for acks.
    Leaving,
    /// It has ended, and sends nothing any more.
    Stopped,
}

impl LocalNode {
    pub(super) const fn new(generation: Generation) -> Self {
        Self {
            stage: NodePhase::Signing,
            generation,
            is_draining: false,
            leave_deadline: None,
            key_pair: None,
            pending_claims: None,
            serial: 0,
            credentials: None,
            published: None,
        }
    }

    /// Starts a generation. With TLS, its identity must be signed before the node can run.
    pub(super) fn begin(&mut self, context: &mut MembershipContext<'_>, generation: Generation) {
        self.generation = generation;
        self.stage = NodePhase::Signing;
        if context.is_tls() {
            let key_pair = context.secrets.gossip_key_pair();
            self.key_pair = Some(key_pair.clone());
            self.request_signature(context, &key_pair, 0);
        }
    }

    /// Enters [`NodePhase::Running`] if the generation is new and its identity is signed. Returns
    /// whether it did.
    pub(super) fn try_start(
        &mut self,
        context: &mut MembershipContext<'_>,
        metadata: MetadataVersion,
    ) -> bool {
        if self.stage != NodePhase::Signing || self.pending_claims.is_some() {
            return false;
        }
        let digest = self.signed_identity().map(|signed| signed.hash().digest());
        let lifecycle = if self.is_draining {
            Lifecycle::Draining
        } else {
            Lifecycle::Active
        };
        let record = MemberRecord {
            metadata,
            lifecycle,
            protocols: context.swim.local().record().protocols,
            ..local_record(context.options, self.generation, digest)
        };
        if let Some(credentials) = &self.credentials {
            let key_pair = credentials.key_pair.clone();
            let cluster = context.options.cluster.clone();
            let sign = move |body: &[u8]| key_pair.sign(&record_statement(&cluster, body));
            context.swim.set_signer(RecordSigner::new(sign));
        }
        if *context.swim.local().record() != record {
            context.swim.set_local(context.now, record);
        }
        self.stage = NodePhase::Running;
        self.publish_record(context);
        true
    }

    /// Gives this node's newest record to admission, if it has changed.
    pub(super) fn publish_record(&mut self, context: &mut MembershipContext<'_>) {
        let local = context.swim.local();
        let version = Some((local.record().generation, local.record().incarnation));
        if self.published == version || self.stage != NodePhase::Running {
            return;
        }
        self.published = version;
        let identity = NodeIdentity {
            generation: self.generation,
            record: local.encoded().to_vec(),
            credentials: self.credentials.clone(),
        };
        context.admission.set_identity(context.now, identity);
    }

    /// Asks for a signed identity with the next serial number, because the node has another
    /// certificate.
    pub(super) fn renew(&mut self, context: &mut MembershipContext<'_>) {
        let key_pair = self.key_pair.clone();
        if let Some(key_pair) = key_pair.filter(|_| !self.is_leaving_or_stopped()) {
            self.request_signature(context, &key_pair, self.serial.saturating_add(1));
        }
    }

    /// Asks for a signature of the identity with the key of the certificate.
    fn request_signature(
        &mut self,
        context: &mut MembershipContext<'_>,
        key_pair: &GossipKeyPair,
        serial: u32,
    ) {
        let claims = identity_claims(context.options, self.generation, key_pair, serial);
        if let Some(claims) = claims {
            context.emit(MembershipOutput::SignIdentity(claims.encode()));
            self.serial = serial;
            self.pending_claims = Some(claims);
        }
    }

    /// Accepts a signed identity if it is the latest requested one. If the node is running already,
    /// it issues a new record that refers to the identity.
    pub(super) fn handle_signed(
        &mut self,
        context: &mut MembershipContext<'_>,
        signed_identity: SignedIdentity,
    ) {
        let signed = IdentityClaims::decode(&signed_identity.claims).ok();
        let is_expected = self
            .pending_claims
            .take_if(|claims| signed.as_ref() == Some(&*claims));
        let (Some(_), Some(key_pair), false) = (
            is_expected,
            self.key_pair.clone(),
            self.is_leaving_or_stopped(),
        ) else {
            return;
        };
        let digest = signed_identity.hash().digest();
        self.credentials = Some(GossipCredentials {
            key_pair,
            signed_identity,
        });
        if self.stage == NodePhase::Running {
            let record = MemberRecord {
                identity: Some(digest),
                ..context.swim.local().record().clone()
            };
            self.set_record(context, record);
        }
    }

    /// Changes this node's record, and gives it to admission.
    pub(super) fn set_record(&mut self, context: &mut MembershipContext<'_>, record: MemberRecord) {
        context.swim.set_local(context.now, record);
        self.publish_record(context);
    }

    /// Tells the other members to give this node no more work.
    pub(super) fn drain(&mut self, context: &mut MembershipContext<'_>) {
        if !std::mem::replace(&mut self.is_draining, true) && self.stage == NodePhase::Running {
            let record = MemberRecord {
                lifecycle: Lifecycle::Draining,
                ..context.swim.local().record().clone()
            };
            self.set_record(context, record);
        }
    }

    /// Starts a graceful leave. [`Event::LeaveFinished`] follows.
    pub(super) fn leave(&mut self, context: &mut MembershipContext<'_>, deadline: Timestamp) {
        match self.stage {
            NodePhase::Running => {
                self.stage = NodePhase::Leaving;
                self.leave_deadline = Some(deadline);
                context.admission.set_leaving(context.now);
                context.swim.leave(context.now);
            }
            NodePhase::Signing => self.finish_leave(context, 0),
            NodePhase::Leaving | NodePhase::Stopped => {}
        }
    }

    /// Ends the leave if its deadline has passed.
    pub(super) fn handle_timeout(&mut self, context: &mut MembershipContext<'_>) {
        if self.leave_deadline.is_some_and(|at| at <= context.now) {
            let acknowledged = context.swim.leave_acks();
            self.finish_leave(context, acknowledged);
        }
    }

    /// Ends a graceful leave.
    pub(super) fn finish_leave(
        &mut self,
        context: &mut MembershipContext<'_>,
        acknowledged: usize,
    ) {
        if self.stage != NodePhase::Stopped {
            self.stage = NodePhase::Stopped;
            self.leave_deadline = None;
            context.report(Event::leave_finished(acknowledged));
        }
    }

    /// Ends the node, because it cannot go on.
    pub(super) fn stop(
        &mut self,
        context: &mut MembershipContext<'_>,
        code: RefusalCode,
        addr: Option<SocketAddr>,
        correlation: Option<CorrelationId>,
    ) {
        self.stage = NodePhase::Stopped;
        context.report(Event::stopped(code, addr, correlation));
    }
}

// Views.
impl LocalNode {
    pub(super) const fn generation(&self) -> Generation {
        self.generation
    }

    /// Returns whether the node has started and is not leaving.
    pub(super) fn is_running(&self) -> bool {
        self.stage == NodePhase::Running
    }

    /// Returns whether the node exchanges datagrams, because it is running or leaving.
    pub(super) const fn is_active(&self) -> bool {
        matches!(self.stage, NodePhase::Running | NodePhase::Leaving)
    }

    /// Returns whether the node is leaving or has ended.
    pub(super) const fn is_leaving_or_stopped(&self) -> bool {
        matches!(self.stage, NodePhase::Leaving | NodePhase::Stopped)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stage == NodePhase::Stopped
    }

    pub(super) const fn next_timeout(&self) -> Option<Timestamp> {
        self.leave_deadline
    }

    /// Returns the gossip key pair of this generation, with TLS.
    pub(super) const fn key_pair(&self) -> Option<&GossipKeyPair> {
        self.key_pair.as_ref()
    }

    /// Returns the identity of this node, if it is signed.
    pub(super) fn signed_identity(&self) -> Option<&SignedIdentity> {
        let credentials = self.credentials.as_ref();
        credentials.map(|credentials| &credentials.signed_identity)
    }
}

/// Returns the settings of this node for admission.
pub(super) fn admission_options(options: &MembershipOptions) -> admission::AdmissionOptions {
    admission::AdmissionOptions {
        cluster: options.cluster.clone(),
        cluster_id: options.cluster_id.clone(),
        id: options.local.id.clone(),
        advertised: options.local.advertised,
        tls: options.certificate.is_some(),
        handshake_timeout: options.handshake_timeout,
        dial_back: options.dial_back,
        token: options.token.clone(),
    }
}

/// Returns the first record of a generation.
pub(super) fn local_record(
    options: &MembershipOptions,
    generation: Generation,
    identity: Option<IdentityDigest>,
) -> MemberRecord {
    MemberRecord {
        id: options.local.id.clone(),
        generation,
        incarnation: Incarnation::FIRST,
        lifecycle: Lifecycle::Active,
        addr: options.local.advertised,
        udp: options.local.udp,
        role: options.local.role,
        protocols: ProtocolRange::CURRENT,
        metadata: MetadataVersion::default(),
        identity,
    }
}

/// Returns the identity claims of this node, or `None` without TLS.
pub(super) fn identity_claims(
    options: &MembershipOptions,
    generation: Generation,
    key_pair: &GossipKeyPair,
    serial: u32,
) -> Option<IdentityClaims> {
    Some(IdentityClaims {
        cluster: options.cluster.clone(),
        cluster_id: options.cluster_id.clone(),
        id: options.local.id.clone(),
        generation,
        serial,
        gossip_key: key_pair.public(),
        agreement_key: key_pair.agreement(),
        advertised: options.local.advertised_text(),
        leaf: options.certificate?.leaf,
        quic: options.local.quic,
    })
}
