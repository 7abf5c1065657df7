//! Issues, renews and revokes the members' certificates.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::NamedTempFile;

use super::name;
use super::setup::{Security, Setup};
use crate::{CertValidity, CertificateAuthority, NodeCertificate, NodeId, Transcript};
use phalanx_trust::{CertificateInfo, Credentials, SystemRoots, TlsConfig, certificates_from_pem};

/// Every renewal uses a new key. Members that share a certificate pick up each renewal at different
/// times, like pods mounting the same Kubernetes Secret.
pub(super) struct Certificates {
    authority: CertificateAuthority,
    validity: CertValidity,
    has_identity_rule: bool,
    /// The groups of members that share a certificate, and each group's newest certificate.
    shared: Vec<(Vec<NodeId>, NodeCertificate)>,
    files: BTreeMap<NodeId, NodeCertificate>,
    /// The member that will be revoked. It never shares a certificate.
    revoked_member: Option<NodeId>,
    /// The hash of every key issued to that member.
    revoked_keys: Vec<String>,
    revocation_list: Option<NamedTempFile>,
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
            revoked_member: setup.revoked_member(),
            revoked_keys: Vec::new(),
            revocation_list: None,
        };
        if let Security::SharedCertificates(groups) = setup.security {
            for group in 0..groups {
                let members: Vec<_> = setup
                    .nodes()
                    .filter(|it| it.0 % groups == group && Some(*it) != setup.revoked_member())
                    .collect();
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

    /// Gives a member a new certificate, unless it has been revoked.
    pub(super) fn renew(&mut self, node: NodeId) {
        let is_target = self.revoked_member == Some(node);
        if is_target && self.revocation_list.is_some() {
            return;
        }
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
        if is_target {
            let chain = certificates_from_pem(renewed.chain.as_bytes()).unwrap();
            let leaf = CertificateInfo::of(&chain[0]).unwrap();
            self.revoked_keys.push(leaf.key_sha256.to_string());
        }
        self.files.insert(node, renewed);
    }

    /// Returns the path to the revocation list, writing it on first use.
    pub(super) fn revocation_list(&mut self) -> PathBuf {
        let file = self.revocation_list.get_or_insert_with(|| {
            let mut file = NamedTempFile::new().unwrap();
            writeln!(file, "{}", self.revoked_keys.join("\n")).unwrap();
            file
        });
        file.path().to_owned()
    }

    pub(super) fn credentials(&self, node: NodeId) -> Credentials {
        let NodeCertificate { chain, key } = &self.files[&node];
        Credentials::pem(chain, key.as_str())
    }

    pub(super) fn tls_config(&self) -> TlsConfig {
        let mut config = TlsConfig::default();
        config.system_roots = SystemRoots::Off;
        if self.has_identity_rule {
            config.peer_identity.dns = vec!["{memberId}".to_owned()];
        }
        config
    }
}
