//! Issues, renews and revokes the members' certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::NamedTempFile;

use super::name;
use super::setup::{Security, Setup};
use crate::{CertValidity, CertificateAuthority, NodeCertificate, NodeId, Transcript};
use phalanx_trust::{CertificateInfo, Credentials, SystemRoots, TlsConfig, certificates_from_pem};

/// What a host's files contain while the CA is being replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    OldOnly,
    /// Both CAs, and a certificate from the old one.
    TrustsBoth,
    /// Both CAs, and a certificate from the new one.
    Reissued,
    NewOnly,
}

impl Stage {
    pub(super) const fn uses_new_ca(self) -> bool {
        matches!(self, Self::Reissued | Self::NewOnly)
    }
}

/// Every renewal uses a new key. Members that share a certificate pick up each renewal at different
/// times, like pods mounting the same Kubernetes Secret.
pub(super) struct Certificates {
    old_ca: CertificateAuthority,
    new_ca: CertificateAuthority,
    /// Every certificate that the new CA has issued, in DER.
    new_leaves: BTreeSet<Vec<u8>>,
    stages: BTreeMap<NodeId, Stage>,
    validity: CertValidity,
    has_identity_rule: bool,
    /// The groups of members that share a certificate, and each group's newest certificates from
    /// the old and the new CA.
    shared: Vec<(Vec<NodeId>, [NodeCertificate; 2])>,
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
            old_ca: CertificateAuthority::new(run.seed(), "chaos", validity),
            new_ca: CertificateAuthority::new(run.seed(), "next", validity),
            new_leaves: BTreeSet::new(),
            stages: BTreeMap::new(),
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
                let newest = [Stage::OldOnly, Stage::NewOnly]
                    .map(|stage| certificates.issue(stage, "all", &members));
                certificates.shared.push((members, newest));
            }
        }
        for node in setup.nodes() {
            certificates.renew(node);
        }
        certificates
    }

    fn issue(&mut self, stage: Stage, subject: &str, members: &[NodeId]) -> NodeCertificate {
        let ids: Vec<_> = members.iter().copied().map(name).collect();
        let names: Vec<_> = ids.iter().map(String::as_str).collect();
        if !stage.uses_new_ca() {
            return self.old_ca.issue(subject, self.validity, &names);
        }
        let certificate = self.new_ca.issue(subject, self.validity, &names);
        let chain = certificates_from_pem(certificate.chain.as_bytes()).unwrap();
        self.new_leaves.insert(chain[0].to_vec());
        certificate
    }

    pub(super) fn is_from_new_ca(&self, leaf: &[u8]) -> bool {
        self.new_leaves.contains(leaf)
    }

    pub(super) fn stage(&self, node: NodeId) -> Stage {
        self.stages.get(&node).copied().unwrap_or_default()
    }

    /// Gives a host the files for a rollout step.
    pub(super) fn install(&mut self, node: NodeId, stage: Stage) {
        let previous = self.stages.insert(node, stage).unwrap_or_default();
        if previous.uses_new_ca() != stage.uses_new_ca() {
            self.renew(node);
        }
    }

    /// Gives a member a new certificate, unless it has been revoked.
    pub(super) fn renew(&mut self, node: NodeId) {
        let is_target = self.revoked_member == Some(node);
        if is_target && self.revocation_list.is_some() {
            return;
        }
        let stage = self.stage(node);
        let renewed = match self.shared.iter().position(|it| it.0.contains(&node)) {
            None => self.issue(stage, &name(node), &[node]),
            Some(group) => {
                let (members, newest) = self.shared[group].clone();
                let ca = usize::from(stage.uses_new_ca());
                if self.files.get(&node) == Some(&newest[ca]) {
                    self.shared[group].1[ca] = self.issue(stage, "all", &members);
                }
                self.shared[group].1[ca].clone()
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
        let other_ca = match self.stage(node) {
            Stage::OldOnly | Stage::NewOnly => String::new(),
            Stage::TrustsBoth => self.new_ca.pem(),
            Stage::Reissued => self.old_ca.pem(),
        };
        Credentials::pem(format!("{chain}{other_ca}"), key.as_str())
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
