//! An in-memory network for testing several [`Admission`]s together.
//!
//! Frames are delivered instantly, and time only passes when a test calls
//! [`AdmissionNetwork::advance`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustls::pki_types::CertificateDer;

use crate::admission::*;
use crate::crypto::RngSeed;
use phalanx_gossip::member::{
    ClusterOrigin, Generation, Incarnation, Lifecycle, MemberRecord, MetadataVersion,
    ProtocolRange, Role as MemberRole,
};
use phalanx_gossip::wire::frame::{FRAME_HEADER_LEN, FrameHeader, SyncPageEntry};
use phalanx_gossip::wire::hello::{ConnectionSide, IdentityClaims, IdentityHash, SignedIdentity};
use phalanx_gossip::wire::update::{encode_record, record_body, record_statement};
use phalanx_test_support::TestCertificate;
use phalanx_trust::{IdentitySignature, PeerClaims, TlsContext, TlsPem};

const START: Timestamp = Timestamp::from_secs(1_700_000_000);

/// Can modify a frame in transit, or return `false` to drop it and all later frames on the
/// connection.
pub(super) type FrameInterceptor = Box<dyn FnMut(usize, &mut Frame) -> bool>;

pub(super) struct AdmissionNetwork {
    pub(super) now: Timestamp,
    pub(super) nodes: Vec<AdmissionNode>,
    /// Every frame sent so far, with its sender.
    pub(super) frames: Vec<(usize, Frame)>,
    /// Addresses where dials go unanswered.
    pub(super) black_holes: BTreeSet<SocketAddr>,
    /// Addresses whose connections are redirected to another node.
    pub(super) diverted: BTreeMap<SocketAddr, usize>,
    /// Simulates a proxy that terminates TLS.
    pub(super) has_tls_proxy: bool,
    /// A certificate for dialers to see in place of the listener's.
    pub(super) leaf_override: Option<[u8; 32]>,
    /// Every connection closed so far, with the node that closed it.
    pub(super) closed: Vec<(usize, LinkId)>,
    pub(super) interceptor: Option<FrameInterceptor>,
    queue: VecDeque<(usize, LinkId, QueuedLinkEvent)>,
    endpoints: BTreeMap<(usize, LinkId), LinkEndpoint>,
    connections: u8,
}

pub(super) struct AdmissionNode {
    pub(super) admission: Admission,
    pub(super) addr: SocketAddr,
    pub(super) trust: Option<TlsContext>,
    /// Actions left for the test to inspect.
    pub(super) events: Vec<AdmissionAction>,
    /// Frames that admission passed on to its caller.
    pub(super) inbox: Vec<(LinkId, Frame)>,
    pub(super) members: BTreeSet<(MemberId, Generation)>,
    pub(super) verdict: JoinVerdict,
    pub(super) verdict_on_listeners: Result<(), RefusalCode>,
    pub(super) errors: Vec<FrameError>,
    pub(super) is_down: bool,
    /// Whether to verify identities against the default truststore rather than the node's own.
    pub(super) trusts_default_cert: bool,
    /// Whether to collect verification requests instead of answering them.
    pub(super) defers_verification: bool,
    pub(super) verifications: Vec<(VerificationId, SignedIdentity)>,
    /// Whether to send the view to joiners.
    pub(super) accepts: bool,
    /// Whether to send `JoinDone` after the last page.
    pub(super) finishes: bool,
    accepted: u64,
    joins: BTreeMap<LinkId, JoinId>,
}

enum QueuedLinkEvent {
    Closed(RefusalCode),
    Failed(RefusalCode),
    Frame(Frame),
    Opened(OpenedLink),
}

#[derive(Clone, Copy)]
struct LinkEndpoint {
    remote: (usize, LinkId),
    is_ready: bool,
    /// Whether further frames are being dropped.
    is_stalled: bool,
}

impl AdmissionNetwork {
    pub(super) fn plain(nodes: usize) -> Self {
        Self::new((0..nodes).map(plain_options).collect())
    }

    pub(super) fn tls(nodes: usize) -> Self {
        Self::new((0..nodes).map(tls_options).collect())
    }

    /// Creates a plaintext network and a TLS network.
    pub(super) fn both(nodes: usize) -> [Self; 2] {
        [Self::plain(nodes), Self::tls(nodes)]
    }

    pub(super) fn new(options: Vec<AdmissionOptions>) -> Self {
        let mut world = Self {
            now: START,
            nodes: Vec::new(),
            frames: Vec::new(),
            black_holes: BTreeSet::new(),
            diverted: BTreeMap::new(),
            has_tls_proxy: false,
            leaf_override: None,
            closed: Vec::new(),
            interceptor: None,
            queue: VecDeque::new(),
            endpoints: BTreeMap::new(),
            connections: 0,
        };
        for options in options {
            world.add(options);
        }
        world
    }

    pub(super) fn add(&mut self, options: AdmissionOptions) -> usize {
        let n = self.nodes.len();
        let secrets = SecretGenerator::new(seed(n));
        self.nodes.push(AdmissionNode {
            addr: options.advertised,
            trust: options.tls.then(|| trust().clone()),
            admission: Admission::new(options, secrets),
            events: Vec::new(),
            inbox: Vec::new(),
            members: BTreeSet::new(),
            verdict: JoinVerdict::Proceed,
            verdict_on_listeners: Ok(()),
            errors: Vec::new(),
            is_down: false,
            trusts_default_cert: false,
            defers_verification: false,
            verifications: Vec::new(),
            accepts: true,
            finishes: true,
            accepted: 0,
            joins: BTreeMap::new(),
        });
        self.set_generation(n, 1);
        n
    }

    pub(super) fn set_generation(&mut self, n: usize, generation: u64) {
        let identity = self.identity(n, Generation::new(generation));
        self.nodes[n].admission.set_identity(self.now, identity);
        self.run();
    }

    /// Gives a node an identity for a new certificate in the same generation, while TLS keeps using
    /// the old certificate.
    pub(super) fn renew_before_tls(&mut self, n: usize) {
        let previous = self.nodes[n].trust.replace(another_trust());
        self.set_generation(n, 1);
        self.nodes[n].trust = previous;
    }

    fn identity(&mut self, n: usize, generation: Generation) -> NodeIdentity {
        let node = &mut self.nodes[n];
        let options = node.admission.state.local.options();
        let credentials = node.trust.as_ref().map(|trust| {
            let mut secrets = SecretGenerator::new(seed(n));
            let key_pair = (0..generation.get())
                .map(|_| secrets.gossip_key_pair())
                .last()
                .expect("generations start at 1");
            let claims = IdentityClaims {
                cluster: options.cluster.clone(),
                cluster_id: options.cluster_id.clone(),
                id: options.id.clone(),
                generation,
                serial: 0,
                gossip_key: key_pair.public(),
                agreement_key: key_pair.agreement(),
                advertised: options.advertised.to_string(),
                leaf: *trust.leaf_sha256().as_bytes(),
                quic: None,
            };
            GossipCredentials {
                signed_identity: sign(trust, claims),
                key_pair,
            }
        });
        let record = MemberRecord {
            id: options.id.clone(),
            generation,
            incarnation: Incarnation::FIRST,
            lifecycle: Lifecycle::Active,
            addr: options.advertised,
            udp: true,
            role: MemberRole::Broker,
            protocols: ProtocolRange::CURRENT,
            metadata: MetadataVersion::default(),
            identity: credentials
                .as_ref()
                .map(|it| it.signed_identity.hash().digest()),
        };
        NodeIdentity {
            generation,
            record: sign_record(&record, credentials.as_ref(), &options.cluster),
            credentials,
        }
    }

    pub(super) fn join(&mut self, joiner: usize, contact: usize) {
        let addr = self.nodes[contact].addr;
        self.nodes[joiner].admission.join(self.now, addr);
        self.run();
    }

    pub(super) fn dry_run(&mut self, joiner: usize, contact: usize) {
        let addr = self.nodes[contact].addr;
        self.nodes[joiner].admission.dry_run(self.now, addr);
        self.run();
    }

    /// Like [`AdmissionNetwork::join`], but doesn't deliver anything yet.
    pub(super) fn start_join(&mut self, joiner: usize, contact: usize) {
        let addr = self.nodes[contact].addr;
        self.nodes[joiner].admission.join(self.now, addr);
        self.process_actions(joiner);
    }

    pub(super) fn dial_member(&mut self, from: usize, to: usize) -> LinkId {
        let id = self.id(to);
        let addr = self.nodes[to].addr;
        let link = self.nodes[from].admission.dial_member(self.now, &id, addr);
        self.run();
        link
    }

    pub(super) fn dial_for_messages(&mut self, from: usize, to: usize) -> LinkId {
        let id = self.id(to);
        let addr = self.nodes[to].addr;
        let admission = &mut self.nodes[from].admission;
        let link = admission.dial_for_messages(self.now, &id, addr);
        self.run();
        link
    }

    /// Processes all queued inputs.
    pub(super) fn run(&mut self) {
        for n in 0..self.nodes.len() {
            self.process_actions(n);
        }
        while self.step() {}
    }

    /// Processes one input, returning `false` if the queue was empty.
    pub(super) fn step(&mut self) -> bool {
        let Some((n, link, input)) = self.queue.pop_front() else {
            return false;
        };
        let now = self.now;
        let node = &mut self.nodes[n];
        if node.is_down {
            return true;
        }
        match input {
            QueuedLinkEvent::Closed(code) => {
                node.admission
                    .handle_link(now, link, LinkChange::Closed(code))
            }
            QueuedLinkEvent::Failed(code) => {
                node.admission
                    .handle_link(now, link, LinkChange::Failed(code))
            }
            QueuedLinkEvent::Opened(opened) => {
                node.admission
                    .handle_link(now, link, LinkChange::Opened(opened))
            }
            QueuedLinkEvent::Frame(frame) => match node.admission.handle_frame(now, link, frame) {
                Ok(Some(frame)) => self.deliver_to_parent(n, link, frame),
                Ok(None) => {}
                Err(error) => node.errors.push(error),
            },
        }
        self.process_actions(n);
        true
    }

    /// Advances the clock, firing timers along the way.
    pub(super) fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            self.run();
            let next = self
                .nodes
                .iter()
                .filter(|node| !node.is_down)
                .filter_map(|node| node.admission.next_timeout())
                .min();
            let Some(at) = next.filter(|at| *at <= end) else {
                break;
            };
            self.now = self.now.max(at);
            for node in self.nodes.iter_mut().filter(|node| !node.is_down) {
                node.admission.handle_timeout(self.now);
            }
        }
        self.now = end;
    }

    /// Kills a node and breaks its connections.
    pub(super) fn kill(&mut self, n: usize) {
        self.nodes[n].is_down = true;
        let remote_ends: Vec<_> = self
            .endpoints
            .iter()
            .filter(|((node, _), _)| *node == n)
            .map(|(_, endpoint)| endpoint.remote)
            .collect();
        for (node, link) in remote_ends {
            self.disconnect(node, link);
        }
    }

    /// Opens a connection from outside the network. Anything sent on it is recorded in
    /// [`AdmissionNetwork::frames`].
    pub(super) fn open_unauthenticated(&mut self, to: usize, source: IpAddr) -> LinkId {
        let link = self.next_accepted_link(to);
        let peer = SocketAddr::new(source, 40_000);
        let channel = match self.nodes[to].trust {
            Some(_) => LinkSecurity::Tls {
                exporter: [0; 32],
                peer_leaf: None,
                our_leaf: None,
            },
            None => LinkSecurity::Plain,
        };
        let opened = OpenedLink {
            side: ConnectionSide::Listener,
            peer,
            channel,
            correlation: None,
        };
        self.queue
            .push_back((to, link, QueuedLinkEvent::Opened(opened)));
        self.run();
        link
    }

    /// Delivers a fabricated frame to a node.
    pub(super) fn inject(&mut self, to: usize, link: LinkId, frame: Frame) {
        self.queue
            .push_back((to, link, QueuedLinkEvent::Frame(frame)));
        self.run();
    }

    fn process_actions(&mut self, n: usize) {
        while let Some(action) = self.nodes[n].admission.poll() {
            self.perform(n, action);
        }
    }

    fn perform(&mut self, n: usize, action: AdmissionAction) {
        let now = self.now;
        match action {
            AdmissionAction::Open { link, addr, .. } => self.open(n, link, addr),
            AdmissionAction::Send(link, frame) => self.send(n, link, frame),
            AdmissionAction::Close(link) => {
                self.closed.push((n, link));
                if let Some(endpoint) = self.endpoints.remove(&(n, link)) {
                    let (node, link) = endpoint.remote;
                    self.disconnect(node, link);
                }
            }
            AdmissionAction::Verify {
                id,
                signed_identity,
            } if self.nodes[n].defers_verification => {
                self.nodes[n].verifications.push((id, signed_identity));
            }
            AdmissionAction::Verify {
                id,
                signed_identity,
            } => self.verify(n, id, &signed_identity),
            AdmissionAction::AuthorizeListener { link, .. } => {
                let node = &mut self.nodes[n];
                let verdict = node.verdict_on_listeners;
                node.admission.handle_listener_verdict(now, link, verdict);
            }
            AdmissionAction::AuthorizeMember { link, ref peer, .. } => {
                let node = &mut self.nodes[n];
                let is_member = node.members.contains(&(peer.id.clone(), peer.generation));
                let verdict = if is_member {
                    Ok(())
                } else {
                    Err(RefusalCode::JoinFirst)
                };
                node.admission.handle_member_verdict(now, link, verdict);
                node.events.push(action);
            }
            // A real driver would send this frame first.
            AdmissionAction::HandOver {
                link, ref first, ..
            } => {
                if let Some(first) = first.clone() {
                    self.send(n, link.id(), first);
                }
                self.nodes[n].events.push(action);
            }
            AdmissionAction::AuthorizeJoin { join, .. } => {
                let node = &mut self.nodes[n];
                node.admission.handle_join_verdict(now, join, node.verdict);
                node.events.push(action);
            }
            AdmissionAction::Accept { join, .. } => {
                if self.nodes[n].accepts {
                    self.accept(n, join);
                }
                self.nodes[n].events.push(action);
            }
            AdmissionAction::Accepted(AcceptedJoin { join, link, .. }) => {
                self.nodes[n].joins.insert(link.id(), join);
                self.nodes[n].events.push(action);
            }
            other => self.nodes[n].events.push(other),
        }
    }

    pub(super) fn accept(&mut self, n: usize, join: JoinId) {
        let pages = vec![
            Frame::Page {
                entries: Vec::new(),
                last: false,
            },
            Frame::Page {
                entries: vec![SyncPageEntry {
                    record: self.record(n),
                    accusation: None,
                }],
                last: true,
            },
        ];
        let origin = ClusterOrigin([1; 16]);
        self.nodes[n]
            .admission
            .accept(self.now, join, origin, pages);
        self.process_actions(n);
    }

    fn deliver_to_parent(&mut self, n: usize, link: LinkId, frame: Frame) {
        let node = &mut self.nodes[n];
        let is_last = matches!(frame, Frame::Page { last: true, .. });
        node.inbox.push((link, frame));
        if let Some(join) = node
            .joins
            .get(&link)
            .copied()
            .filter(|_| is_last && node.finishes)
        {
            node.admission.finish_join(self.now, join);
        }
    }

    fn open(&mut self, n: usize, link: LinkId, addr: SocketAddr) {
        if self.black_holes.contains(&addr) {
            return;
        }
        let target = self
            .diverted
            .get(&addr)
            .copied()
            .or_else(|| self.nodes.iter().position(|node| node.addr == addr));
        let Some(to) = target.filter(|to| !self.nodes[*to].is_down) else {
            return self.queue.push_back((
                n,
                link,
                QueuedLinkEvent::Failed(RefusalCode::Unreachable),
            ));
        };
        if self.nodes[n].trust.is_some() != self.nodes[to].trust.is_some() {
            return self.queue.push_back((
                n,
                link,
                QueuedLinkEvent::Failed(RefusalCode::SecurityMismatch),
            ));
        }
        let remote = self.next_accepted_link(to);
        self.endpoints.insert(
            (n, link),
            LinkEndpoint {
                remote: (to, remote),
                is_ready: false,
                is_stalled: false,
            },
        );
        self.endpoints.insert(
            (to, remote),
            LinkEndpoint {
                remote: (n, link),
                is_ready: false,
                is_stalled: false,
            },
        );
        self.connections = self.connections.wrapping_add(2);
        let source = SocketAddr::new(self.nodes[n].addr.ip(), 40_000);
        let leaf = self.nodes[to]
            .trust
            .as_ref()
            .map(|trust| *trust.leaf_sha256().as_bytes());
        let channel = |side| match leaf {
            None => LinkSecurity::Plain,
            Some(leaf) => LinkSecurity::Tls {
                exporter: [self.connections
                    + u8::from(self.has_tls_proxy && side == ConnectionSide::Dialer);
                    32],
                peer_leaf: (side == ConnectionSide::Dialer)
                    .then_some(self.leaf_override.unwrap_or(leaf)),
                our_leaf: (side == ConnectionSide::Listener).then_some(leaf),
            },
        };
        let side = ConnectionSide::Dialer;
        let peer = addr;
        let dialed = OpenedLink {
            side,
            peer,
            channel: channel(side),
            correlation: None,
        };
        let side = ConnectionSide::Listener;
        let peer = source;
        let accepted = OpenedLink {
            side,
            peer,
            channel: channel(side),
            correlation: None,
        };
        self.queue
            .push_back((to, remote, QueuedLinkEvent::Opened(accepted)));
        self.queue
            .push_back((n, link, QueuedLinkEvent::Opened(dialed)));
    }

    fn send(&mut self, n: usize, link: LinkId, mut frame: Frame) {
        self.frames.push((n, frame.clone()));
        let Some(endpoint) = self.endpoints.get_mut(&(n, link)) else {
            assert!(
                !is_secret(&frame),
                "{} to an unauthenticated peer",
                frame.name()
            );
            return;
        };
        let remote = endpoint.remote;
        let is_ready = matches!(frame, Frame::Ready) || endpoint.is_ready;
        assert!(
            is_ready || !is_secret(&frame),
            "{} before both ends are authenticated",
            frame.name()
        );
        // As with TCP, nothing can arrive after a lost frame.
        endpoint.is_stalled |= self
            .interceptor
            .as_mut()
            .is_some_and(|intercept| !intercept(n, &mut frame));
        let is_stalled = endpoint.is_stalled;
        for end in [(n, link), remote] {
            if let Some(endpoint) = self.endpoints.get_mut(&end) {
                endpoint.is_ready = is_ready;
            }
        }
        if !is_stalled {
            let frame = round_trip(&frame);
            self.queue
                .push_back((remote.0, remote.1, QueuedLinkEvent::Frame(frame)));
        }
    }

    pub(super) fn verify(
        &mut self,
        n: usize,
        id: VerificationId,
        signed_identity: &SignedIdentity,
    ) {
        let chain: Vec<_> = signed_identity
            .chain
            .iter()
            .map(|der| CertificateDer::from(der.as_slice()))
            .collect();
        let signature = IdentitySignature {
            scheme: signed_identity.scheme,
            bytes: signed_identity.signature.clone(),
        };
        let own = self.nodes[n].trust.as_ref().unwrap();
        let trust = if self.nodes[n].trusts_default_cert {
            trust()
        } else {
            own
        };
        let outcome = trust
            .verify_identity(
                &signed_identity.claims,
                &chain,
                &signature,
                &PeerClaims::default(),
                self.now,
            )
            .map_err(|_| RefusalCode::UnknownIssuer);
        self.nodes[n]
            .admission
            .handle_verified(self.now, id, outcome);
        self.process_actions(n);
    }

    /// Tells the peer that a connection has closed, after any frames already in transit.
    fn disconnect(&mut self, n: usize, link: LinkId) {
        if let Some(endpoint) = self.endpoints.remove(&(n, link)) {
            self.endpoints.remove(&endpoint.remote);
        }
        self.queue
            .push_back((n, link, QueuedLinkEvent::Closed(RefusalCode::Unreachable)));
    }

    fn next_accepted_link(&mut self, to: usize) -> LinkId {
        self.nodes[to].accepted += 1;
        LinkId::accepted(self.nodes[to].accepted)
    }
}

// Views.
impl AdmissionNetwork {
    pub(super) fn id(&self, n: usize) -> MemberId {
        self.nodes[n].admission.state.local.options().id.clone()
    }

    pub(super) fn record(&self, n: usize) -> Vec<u8> {
        self.nodes[n]
            .admission
            .state
            .local
            .identity()
            .unwrap()
            .record
            .clone()
    }

    pub(super) fn identity_hash(&self, n: usize) -> Option<IdentityHash> {
        self.nodes[n]
            .admission
            .state
            .local
            .signed_identity(&LinkSecurity::Plain)
            .map(SignedIdentity::hash)
    }

    /// Makes node `n` treat `other` as a member.
    pub(super) fn add_member(&mut self, n: usize, other: usize) {
        let generation = self.nodes[other]
            .admission
            .state
            .local
            .identity()
            .unwrap()
            .generation;
        let id = self.id(other);
        self.nodes[n].members.insert((id, generation));
    }

    pub(super) fn outcomes(&self, n: usize) -> Vec<JoinOutcome> {
        let outcome = |event: &AdmissionAction| match event {
            AdmissionAction::JoinEnded { outcome, .. } => Some(*outcome),
            _ => None,
        };
        self.nodes[n].events.iter().filter_map(outcome).collect()
    }

    /// Returns the codes and causes of the refusals that node `n` issued.
    pub(super) fn refusals_by(&self, n: usize) -> Vec<(RefusalCode, Option<RefusalCode>)> {
        self.refusals(n, |refusal| refusal.by_us)
    }

    /// Returns the codes and causes of the refusals that node `n` received.
    pub(super) fn refusals_of(&self, n: usize) -> Vec<(RefusalCode, Option<RefusalCode>)> {
        self.refusals(n, |refusal| !refusal.by_us)
    }

    fn refusals(
        &self,
        n: usize,
        filter: fn(&LinkRefusal) -> bool,
    ) -> Vec<(RefusalCode, Option<RefusalCode>)> {
        let refusal = |event: &AdmissionAction| match event {
            AdmissionAction::Refused(refusal) if filter(refusal) => {
                Some((refusal.code, refusal.cause))
            }
            _ => None,
        };
        self.nodes[n].events.iter().filter_map(refusal).collect()
    }

    /// Returns the correlation ids of a node's refusals.
    pub(super) fn refusal_correlations(&self, n: usize) -> Vec<Option<CorrelationId>> {
        let name = |event: &AdmissionAction| match event {
            AdmissionAction::Refused(refusal) => Some(refusal.correlation),
            _ => None,
        };
        self.nodes[n].events.iter().filter_map(name).collect()
    }

    pub(super) fn dial_failures(&self, n: usize) -> Vec<RefusalCode> {
        let failure = |event: &AdmissionAction| match event {
            AdmissionAction::DialFailed { code, .. } => Some(*code),
            _ => None,
        };
        self.nodes[n].events.iter().filter_map(failure).collect()
    }

    pub(super) fn authenticated(&self, n: usize) -> Vec<(LinkId, LinkPurpose)> {
        let authenticated = |event: &AdmissionAction| match event {
            AdmissionAction::Authenticated { link, purpose, .. } => Some((link.id(), *purpose)),
            _ => None,
        };
        self.nodes[n]
            .events
            .iter()
            .filter_map(authenticated)
            .collect()
    }

    pub(super) fn handed_over(&self, n: usize) -> Vec<(LinkId, PeerInfo)> {
        let handed_over = |event: &AdmissionAction| match event {
            AdmissionAction::HandOver { link, peer, .. } => Some((link.id(), peer.clone())),
            _ => None,
        };
        self.nodes[n]
            .events
            .iter()
            .filter_map(handed_over)
            .collect()
    }

    pub(super) fn committed(&self, n: usize) -> Vec<MemberId> {
        let committed = |event: &AdmissionAction| match event {
            AdmissionAction::Committed { peer, .. } => Some(peer.id.clone()),
            _ => None,
        };
        self.nodes[n].events.iter().filter_map(committed).collect()
    }

    pub(super) fn joined(&self, n: usize) -> bool {
        self.outcomes(n) == [JoinOutcome::Joined]
    }

    pub(super) fn sent(&self, n: usize) -> Vec<&'static str> {
        self.frames
            .iter()
            .filter(|(from, _)| *from == n)
            .map(|(_, frame)| frame.name())
            .collect()
    }

    /// Asserts that a node has no leftover handshake or join state.
    pub(super) fn assert_idle(&self, n: usize) {
        let admission = &self.nodes[n].admission;
        assert_eq!(admission.next_timeout(), None, "no deadline is left");
        assert!(
            admission.links.are_all_handed_over(),
            "no connection is left half-way"
        );
    }
}

pub(super) fn plain_options(n: usize) -> AdmissionOptions {
    let [high, low] = u16::try_from(n + 1).unwrap().to_be_bytes();
    AdmissionOptions {
        cluster: "zeebe-cluster".to_owned(),
        cluster_id: None,
        id: MemberId::new(&n.to_string()).unwrap(),
        advertised: SocketAddr::from((Ipv4Addr::new(10, 0, high, low), 26_502)),
        tls: false,
        handshake_timeout: Duration::from_secs(10),
        dial_back: DialBackPolicy::Any,
        token: None,
    }
}

pub(super) fn tls_options(n: usize) -> AdmissionOptions {
    AdmissionOptions {
        tls: true,
        ..plain_options(n)
    }
}

pub(super) fn options(n: usize, tls: bool) -> AdmissionOptions {
    AdmissionOptions {
        tls,
        ..plain_options(n)
    }
}

pub(super) fn seed(n: usize) -> RngSeed {
    let [high, low] = u16::try_from(n).unwrap().to_be_bytes();
    let mut bytes = [low; 32];
    bytes[0] = high;
    RngSeed::new(bytes)
}

pub(super) fn ip(last: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, last])
}

/// Returns the self-signed certificate that nodes share by default.
pub(super) fn trust() -> &'static TlsContext {
    static TRUST: OnceLock<TlsContext> = OnceLock::new();
    TRUST.get_or_init(another_trust)
}

/// Generates a fresh self-signed certificate.
pub(super) fn another_trust() -> TlsContext {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let key_seed = COUNT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let TestCertificate { chain, key, .. } = TestCertificate::self_signed(&key_seed);
    let pem = TlsPem {
        certificate_chain: chain.as_bytes(),
        private_key: key.as_bytes(),
        ..TlsPem::default()
    };
    TlsContext::from_pem(&pem, START).unwrap().0
}

pub(super) fn sign(trust: &TlsContext, claims: IdentityClaims) -> SignedIdentity {
    let claims = claims.encode();
    let IdentitySignature { scheme, bytes } = trust.sign_identity(&claims).unwrap();
    SignedIdentity {
        claims,
        chain: trust.chain().iter().map(|der| der.to_vec()).collect(),
        scheme,
        signature: bytes,
    }
}

fn sign_record(record: &MemberRecord, by: Option<&GossipCredentials>, cluster: &str) -> Vec<u8> {
    let statement = record_statement(cluster, &record_body(record));
    let signature = by.map(|by| by.key_pair.sign(&statement));
    encode_record(record, signature.as_ref().map_or(&[], |it| it))
}

/// Encodes and decodes a frame, as if it had gone over the wire.
fn round_trip(frame: &Frame) -> Frame {
    let bytes = frame.encode().unwrap();
    let (header, payload) = bytes.split_first_chunk::<FRAME_HEADER_LEN>().unwrap();
    Frame::decode(FrameHeader::decode(header).unwrap(), payload).unwrap()
}

fn is_secret(frame: &Frame) -> bool {
    matches!(
        frame,
        Frame::JoinAccept { .. }
            | Frame::JoinDone { .. }
            | Frame::Page { .. }
            | Frame::JoinRequest { .. }
    )
}
