//! [`Certificates`]: the certificate files of all members.

use std::collections::BTreeMap;
use std::time::Duration;

use super::name;
use super::setup::{Security, Setup};
use crate::{CertValidity, CertificateAuthority, NodeCertificate, Transcript};
use phalanx_trust::{InlinePem, SystemRoots, TlsConfig};

/// Each renewal has a new key. Members that share a certificate, as pods share a Secret of
/// Kubernetes, get each renewal at different times.
pub(super) struct Certificates {
    authority: CertificateAuthority,
    validity: CertValidity,
    ids: Vec<String>,
    /// The newest certificate, if the members share it.
    shared: Option<NodeCertificate>,
    files: BTreeMap<String, NodeCertificate>,
}

impl Certificates {
    pub(super) fn new(run: &Transcript, setup: &Setup) -> Self {
        let hour = Duration::from_secs(3_600);
        let validity = CertValidity::lasting(run.start() - hour, hour * 24 * 365);
        let mut authority = CertificateAuthority::new(run.seed(), "chaos", validity);
        let ids: Vec<_> = setup.nodes().map(name).collect();
        let names: Vec<_> = ids.iter().map(String::as_str).collect();
        let is_shared = setup.security == Security::SharedCertificate;
        let mut certificates = Self {
            shared: is_shared.then(|| authority.issue("all", validity, &names)),
            authority,
            validity,
            ids: ids.clone(),
            files: BTreeMap::new(),
        };
        for id in &ids {
            certificates.renew(id);
        }
        certificates
    }

    /// Gives a member a newer certificate.
    pub(super) fn renew(&mut self, id: &str) {
        let renewed = match &mut self.shared {
            None => self.authority.issue(id, self.validity, &[id]),
            Some(shared) => {
                if self.files.get(id) == Some(shared) {
                    let names: Vec<_> = self.ids.iter().map(String::as_str).collect();
                    *shared = self.authority.issue("all", self.validity, &names);
                }
                shared.clone()
            }
        };
        self.files.insert(id.to_owned(), renewed);
    }

    /// Returns the settings of a member.
    pub(super) fn tls_config(&self, id: &str) -> TlsConfig {
        let NodeCertificate { chain, key } = &self.files[id];
        let mut config = TlsConfig {
            inline: InlinePem {
                certificate_chain: Some(chain.clone()),
                private_key: Some(key.as_str().into()),
            },
            system_roots: SystemRoots::Off,
            ..TlsConfig::default()
        };
        // Without this rule, a member that restarts with a new key waits for 20 s at each node that
        // has missed the renewal, because the id is reserved for the old key.
        config.identity.dns = vec!["{memberId}".to_owned()];
        config
    }
}
