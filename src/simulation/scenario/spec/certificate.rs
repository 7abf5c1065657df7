//! Certificates for simulated nodes, generated from the seed.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::selector::{NodeSelector, node_number};
use super::units::DurationSpec;
use crate::{CertValidity, CertificateAuthority, NodeCertificate, NodeId};
use phalanx_common::Timestamp;
use phalanx_trust::{TlsConfig, TlsContext, TlsPem};

const DAY: Duration = Duration::from_hours(24);
/// 9999-12-31T23:59:59Z, the last date that a certificate can hold.
const LATEST_DATE: Timestamp = Timestamp::from_secs(253_402_300_799);

/// A node's certificate and trusted CAs. Times are relative to the start of the run.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct CertificateSpec {
    /// Issuing CA, which the node also trusts.
    pub authority: String,
    /// When the certificate becomes valid (default: 30 days before the run).
    pub from: Option<DurationSpec>,
    /// When the certificate expires.
    pub valid: DurationSpec,
    /// Share one certificate and key among nodes with the same CA and validity.
    pub shared: bool,
    /// Additional trusted CAs.
    #[serde(deserialize_with = "super::deserialize::or_empty")]
    pub trusts: Vec<String>,
    /// Keep the members that depend on a removed CA. `false` expels them, even if that is
    /// every peer, which a daemon's `--no-overlap` would refuse.
    pub overlap: bool,
}

impl Default for CertificateSpec {
    fn default() -> Self {
        Self {
            authority: "ca".to_owned(),
            from: None,
            valid: DurationSpec(DAY * 365),
            shared: false,
            trusts: Vec::new(),
            overlap: true,
        }
    }
}

/// New certificates and trusted CAs. A node keeps its certificate if the CA and validity are
/// unchanged.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CertificateChange {
    /// Nodes to update.
    pub nodes: NodeSelector,
    /// The replacement certificate.
    #[serde(default)]
    pub certificate: CertificateSpec,
    /// Reload immediately instead of at the next start.
    #[serde(default)]
    pub in_place: bool,
    /// Delay between nodes.
    #[serde(default)]
    pub every: DurationSpec,
}

/// A run's CAs, each generated from the seed on first use.
pub(crate) struct CaRegistry {
    seed: u64,
    start: Timestamp,
    by_name: BTreeMap<String, CertificateAuthority>,
    /// Certificates by owner, CA and validity.
    issued: BTreeMap<(NodeId, String, Timestamp, Timestamp), NodeCertificate>,
    /// Each node's TLS settings and most recent certificate.
    current: BTreeMap<NodeId, (TlsConfig, CertificateSpec)>,
}

impl fmt::Debug for CaRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

impl CaRegistry {
    pub(crate) const fn new(seed: u64, start: Timestamp) -> Self {
        Self {
            seed,
            start,
            by_name: BTreeMap::new(),
            issued: BTreeMap::new(),
            current: BTreeMap::new(),
        }
    }

    /// Returns a node's credentials under `settings`, using its most recent certificate, or `first`
    /// if it has none yet.
    pub(crate) fn trust_of(
        &mut self,
        node: NodeId,
        settings: &TlsConfig,
        first: &CertificateSpec,
    ) -> TlsContext {
        let current = self.current.remove(&node);
        let spec = current.map_or_else(|| first.clone(), |(_, last)| last);
        self.current.insert(node, (settings.clone(), spec.clone()));
        self.trust(node, &spec)
    }

    /// Switches a node to the credentials described by `spec` and returns them.
    pub(crate) fn trust(&mut self, node: NodeId, spec: &CertificateSpec) -> TlsContext {
        let (settings, last) = self.current.entry(node).or_default();
        last.clone_from(spec);
        let settings = settings.clone();
        let start = self.start;
        let date = |after: DurationSpec| (start + after.0).min(LATEST_DATE);
        let not_before = spec.from.map_or_else(|| start - DAY * 30, date);
        let validity = CertValidity {
            not_before,
            not_after: date(spec.valid),
        };
        let owner = if spec.shared { NodeId(0) } else { node };
        let certificate = self.certificate(owner, &spec.authority, validity);
        let trusted: String = spec
            .trusts
            .iter()
            .map(|name| self.authority(name).pem())
            .collect();
        let trusted = (!trusted.is_empty()).then_some(trusted.as_str());
        let pem = TlsPem {
            certificate_chain: certificate.chain.as_bytes(),
            private_key: certificate.key.as_bytes(),
            trusted_certificates: trusted.map(str::as_bytes),
            identity: settings.peer_identity,
            client_auth: settings.client_auth,
            ..TlsPem::default()
        };
        let loaded = TlsContext::from_pem(&pem, not_before);
        loaded.expect("valid at not_before").0
    }

    /// Issues a certificate, or reuses a matching one that was issued earlier.
    fn certificate(
        &mut self,
        node: NodeId,
        authority: &str,
        validity: CertValidity,
    ) -> NodeCertificate {
        let key = (
            node,
            authority.to_owned(),
            validity.not_before,
            validity.not_after,
        );
        if let Some(certificate) = self.issued.get(&key) {
            return certificate.clone();
        }
        let name = format!("n{}", node_number(node));
        let certificate = self.authority(authority).issue(&name, validity, &[&name]);
        self.issued.insert(key, certificate.clone());
        certificate
    }

    fn authority(&mut self, name: &str) -> &mut CertificateAuthority {
        let seed = self.seed;
        let start = self.start;
        self.by_name.entry(name.to_owned()).or_insert_with(|| {
            let validity = CertValidity::lasting(start - DAY * 30, DAY * 36_500);
            CertificateAuthority::new(seed, name, validity)
        })
    }
}
