//! Helpers for building TLS clusters on the virtual network, with a separate certificate for each
//! node.

use std::time::Duration;

use rcgen::CertificateParams;

use crate::tests::{secs, start_and_converge};
use crate::{Network, NetworkOptions, NodeId, plain_options};
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberState;
use phalanx_protocol::MembershipOptions;
use phalanx_trust::{PeerIdentityConfig, TlsContext, TlsPem};

/// A CA that issues certificates to numbered nodes and builds their TLS contexts.
pub(super) struct TestCa(phalanx_test_support::TestCa);

impl TestCa {
    pub(super) fn new(number: u8) -> Self {
        let name = format!("authority {number}");
        Self(phalanx_test_support::TestCa::with_key(&name, &[number; 32]))
    }

    /// Returns a TLS context for node `number`. Each `serial` yields a different certificate and
    /// key.
    pub(super) fn trust(&self, number: u32, serial: u8) -> TlsContext {
        self.trust_with(number, serial, &[])
    }

    /// Like `trust`, but adds an identity rule that binds certificates to member ids.
    pub(super) fn bound_trust(&self, number: u32, serial: u8) -> TlsContext {
        let params = CertificateParams::new([format!("node-{number}")]).unwrap();
        let mut identity = PeerIdentityConfig::default();
        identity.dns = vec!["node-{memberId}".to_owned()];
        self.issue(number, params, serial, &[self], identity)
    }

    /// Like `trust` with serial 0, but the certificate expires at `end`.
    pub(super) fn trust_until(&self, number: u32, end: Timestamp) -> TlsContext {
        let mut params = CertificateParams::new([format!("node-{number}")]).unwrap();
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(end.as_secs());
        self.issue(number, params, 0, &[self], PeerIdentityConfig::default())
    }

    /// Like `trust`, but the node also trusts the CAs in `others`.
    pub(super) fn trust_with(&self, number: u32, serial: u8, others: &[Self]) -> TlsContext {
        let params = CertificateParams::new([format!("node-{number}")]).unwrap();
        let listed: Vec<_> = std::iter::once(self).chain(others).collect();
        self.issue(
            number,
            params,
            serial,
            &listed,
            PeerIdentityConfig::default(),
        )
    }

    /// Like `trust`, but the node's files omit the issuing CA. If `other` is given, they list that
    /// CA instead.
    pub(super) fn trust_without(
        &self,
        number: u32,
        serial: u8,
        other: Option<&Self>,
    ) -> TlsContext {
        let params = CertificateParams::new([format!("node-{number}")]).unwrap();
        let listed: Vec<_> = other.into_iter().collect();
        self.issue(
            number,
            params,
            serial,
            &listed,
            PeerIdentityConfig::default(),
        )
    }

    fn issue(
        &self,
        number: u32,
        params: CertificateParams,
        serial: u8,
        listed: &[&Self],
        identity: PeerIdentityConfig,
    ) -> TlsContext {
        let mut seed = [serial; 32];
        seed[..4].copy_from_slice(&number.to_be_bytes());
        let certificate = self.0.issue_for_key(&params, &seed);
        let listed: String = listed.iter().map(|one| one.0.pem()).collect();
        let chain = certificate.leaf + &listed;
        let pem = TlsPem {
            certificate_chain: chain.as_bytes(),
            private_key: certificate.key.as_bytes(),
            identity,
            ..TlsPem::default()
        };
        TlsContext::from_pem(&pem, start()).unwrap().0
    }
}

pub(super) fn start() -> Timestamp {
    NetworkOptions::default().start
}

pub(super) fn options(number: u32, trust: &TlsContext) -> MembershipOptions {
    let mut options = plain_options(number);
    options.certificate = Some(trust.into());
    options
}

/// Adds nodes that all use node 0 as their contact point.
pub(super) fn add_nodes(
    network: &mut Network,
    numbers: std::ops::Range<u32>,
    trust: impl Fn(u32) -> TlsContext,
    change: impl Fn(&mut MembershipOptions),
) -> Vec<NodeId> {
    let contact = plain_options(0).local.advertised;
    let add = |number| {
        let trust = trust(number);
        let mut options = options(number, &trust);
        change(&mut options);
        network.add_node(options, Some(trust), vec![contact.into()])
    };
    numbers.map(add).collect()
}

/// Starts a cluster and waits for it to form.
pub(super) fn cluster(
    count: u32,
    seed: u64,
    trust: impl Fn(u32) -> TlsContext,
    change: impl Fn(&mut MembershipOptions),
) -> (Network, Vec<NodeId>) {
    let mut network = Network::new(NetworkOptions::default(), seed);
    let nodes = add_nodes(&mut network, 0..count, trust, change);
    start_and_converge(&mut network, secs(10));
    (network, nodes)
}

/// Like `cluster`, but with default options and a single CA.
pub(super) fn formed(count: u32, seed: u64) -> (Network, Vec<NodeId>) {
    let authority = TestCa::new(1);
    cluster(count, seed, |number| authority.trust(number, 0), |_| {})
}

/// Forms a cluster in which one CA issued the certificates for nodes 0 and 1, and another for
/// node 2. Every node trusts both CAs.
pub(super) fn two_authorities(seed: u64) -> (Network, Vec<NodeId>, [TestCa; 2]) {
    let authorities = [TestCa::new(1), TestCa::new(2)];
    let trust = |number| {
        let own = &authorities[usize::from(number == 2)];
        own.trust_with(number, 0, &authorities)
    };
    let (network, nodes) = cluster(3, seed, trust, |_| {});
    (network, nodes, authorities)
}

/// Returns `true` if no member has been suspected or declared dead since `before`.
pub(super) fn had_no_suspicions(network: &Network, before: usize) -> bool {
    let mut changes = network.transcript().changes_since(before);
    changes.all(|change| change.to.state == MemberState::Alive)
}

pub(super) const STEP: Duration = Duration::from_millis(10);
