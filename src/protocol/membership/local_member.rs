//! The local node's generation, lifecycle phase and identity.
//!
//! ```text
//! Signing ──> Running ──> Leaving ──> Stopped
//!    └──<────────┘ a contact point requires a higher generation
//! ```
//!
//! With TLS, each generation creates its own gossip key pair and binds it to the node's certificate
//! by signing an identity with the certificate's key. Renewing the certificate produces a new
//! identity but keeps the generation.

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

#[derive(Debug)]
pub(super) struct LocalNode {
    stage: NodePhase,
    generation: Generation,
    /// Carries over into later generations.
    is_draining: bool,
    /// When to stop waiting for members to acknowledge our leave.
    leave_deadline: Option<Timestamp>,
    /// `None` without TLS.
    key_pair: Option<GossipKeyPair>,
    /// Claims awaiting a signature. `serial` tracks the most recently requested identity.
    pending_claims: Option<IdentityClaims>,
    serial: u32,
    credentials: Option<GossipCredentials>,
    /// The version of our record that was last handed to admission for use in joins.
    published: Option<(Generation, Incarnation)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodePhase {
    /// Waiting for the identity to be signed. Without TLS, this phase ends immediately.
    Signing,
    Running,
    /// The leave has been announced and we're waiting for acks.
    Leaving,
    /// The node has shut down and won't send anything more.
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

    /// Starts a new generation. With TLS, the node can't run until its new identity is signed.
    pub(super) fn begin(&mut self, context: &mut MembershipContext<'_>, generation: Generation) {
        self.generation = generation;
        self.stage = NodePhase::Signing;
        if context.is_tls() {
            let key_pair = context.secrets.gossip_key_pair();
            self.key_pair = Some(key_pair.clone());
            self.request_signature(context, &key_pair, 0);
        }
    }

    /// Moves a new generation to [`NodePhase::Running`] once its identity is signed, returning
    /// `true` if it did so.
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

    /// Hands our record to admission if it has changed.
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

    /// Requests a new signed identity, with the next serial number, after a certificate change.
    pub(super) fn renew(&mut self, context: &mut MembershipContext<'_>) {
        let key_pair = self.key_pair.clone();
        if let Some(key_pair) = key_pair.filter(|_| !self.is_leaving_or_stopped()) {
            self.request_signature(context, &key_pair, self.serial.saturating_add(1));
        }
    }

    /// Asks the driver to sign our identity with the certificate's key.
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

    /// Installs a signed identity, ignoring any but the one most recently requested. If the node is
    /// already running, its record is updated to refer to the new identity.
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

    /// Updates our record in both the failure detector and admission.
    pub(super) fn set_record(&mut self, context: &mut MembershipContext<'_>, record: MemberRecord) {
        context.swim.set_local(context.now, record);
        self.publish_record(context);
    }

    /// Tells other members to stop sending this node new work.
    pub(super) fn drain(&mut self, context: &mut MembershipContext<'_>) {
        if !std::mem::replace(&mut self.is_draining, true) && self.stage == NodePhase::Running {
            let record = MemberRecord {
                lifecycle: Lifecycle::Draining,
                ..context.swim.local().record().clone()
            };
            self.set_record(context, record);
        }
    }

    /// Starts a graceful leave, which ends with [`Event::LeaveFinished`].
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

    /// Finishes the leave if its deadline has passed.
    pub(super) fn handle_timeout(&mut self, context: &mut MembershipContext<'_>) {
        if self.leave_deadline.is_some_and(|at| at <= context.now) {
            let acknowledged = context.swim.leave_acks();
            self.finish_leave(context, acknowledged);
        }
    }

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

    /// Stops the node after a fatal refusal.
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

    /// Returns whether the node has started and isn't leaving.
    pub(super) fn is_running(&self) -> bool {
        self.stage == NodePhase::Running
    }

    /// Returns whether the node exchanges datagrams, which it continues to do while leaving.
    pub(super) const fn is_active(&self) -> bool {
        matches!(self.stage, NodePhase::Running | NodePhase::Leaving)
    }

    pub(super) const fn is_leaving_or_stopped(&self) -> bool {
        matches!(self.stage, NodePhase::Leaving | NodePhase::Stopped)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stage == NodePhase::Stopped
    }

    pub(super) const fn next_timeout(&self) -> Option<Timestamp> {
        self.leave_deadline
    }

    /// Returns the current generation's key pair, or `None` without TLS.
    pub(super) const fn key_pair(&self) -> Option<&GossipKeyPair> {
        self.key_pair.as_ref()
    }

    pub(super) fn signed_identity(&self) -> Option<&SignedIdentity> {
        let credentials = self.credentials.as_ref();
        credentials.map(|credentials| &credentials.signed_identity)
    }
}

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

/// Builds a generation's initial record.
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

/// Builds this node's identity claims, or returns `None` without TLS.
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
