//! Issues and renews the members' certificates.

use std::collections::BTreeMap;
use std::time::Duration;

use super::name;
use super::setup::{Security, Setup};
use crate::{CertValidity, CertificateAuthority, NodeCertificate, NodeId, Transcript};
use phalanx_trust::{InlinePem, SystemRoots, TlsConfig};

/// Every renewal uses a new key. Members that share a certificate pick up each renewal at different
/// times, like pods mounting the same Kubernetes Secret.
pub(super) struct Certificates {
    authority: CertificateAuthority,
    validity: CertValidity,
    has_identity_rule: bool,
    /// The groups of members that share a certificate, and each group's newest certificate.
    shared: Vec<(Vec<NodeId>, NodeCertificate)>,
    files: BTreeMap<NodeId, NodeCertificate>,
}

impl Certificates {
    pub(super) fn new(run: &Transcript, setup: &Setup) -> Self {
        let hour = Duration::from_secs(3_600);
        let validity = CertValidity::lasting(run.start() - hour, hour * 24 * 365);
        let mut certificates = Self {
            authority: CertificateAuthority::new(run.seed(), "chaos", validity),
            validity,
            has_identity_rule: setup.has_identity_rule,
            shared: Vec::new(),
            files: BTreeMap::new(),
        };
        if let Security::SharedCertificates(groups) = setup.security {
            for group in 0..groups {
                let members: Vec<_> = setup.nodes().filter(|it| it.0 % groups == group).collect();
                let certificate = certificates.issue("all", &members);
                certificates.shared.push((members, certificate));
            }
        }
        for node in setup.nodes() {
            certificates.renew(node);
        }
        certificates
    }

    fn issue(&mut self, subject: &str, members: &[NodeId]) -> NodeCertificate {
        let ids: Vec<_> = members.iter().copied().map(name).collect();
        let names: Vec<_> = ids.iter().map(String::as_str).collect();
        self.authority.issue(subject, self.validity, &names)
    }

    pub(super) fn renew(&mut self, node: NodeId) {
        let renewed = match self.shared.iter().position(|it| it.0.contains(&node)) {
            None => self.issue(&name(node), &[node]),
            Some(group) => {
                let (members, newest) = self.shared[group].clone();
                if self.files.get(&node) == Some(&newest) {
                    self.shared[group].1 = self.issue("all", &members);
                }
                self.shared[group].1.clone()
            }
        };
        self.files.insert(node, renewed);
    }

    pub(super) fn tls_config(&self, node: NodeId) -> TlsConfig {
        let NodeCertificate { chain, key } = &self.files[&node];
        let mut config = TlsConfig {
            inline: InlinePem {
                certificate_chain: Some(chain.clone()),
                private_key: Some(key.as_str().into()),
            },
            system_roots: SystemRoots::Off,
            ..TlsConfig::default()
        };
        if self.has_identity_rule {
            config.peer_identity.dns = vec!["{memberId}".to_owned()];
        }
        config
    }
}
