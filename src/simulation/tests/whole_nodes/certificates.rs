//! [`Certificates`]: the certificate files of all members.

use std::collections::BTreeMap;
use std::time::Duration;

use super::MEMBERS;
use crate::{CertValidity, CertificateAuthority, NodeCertificate, Transcript};
use phalanx_trust::{InlinePem, SystemRoots, TlsConfig};

/// Each renewal has a new key. With odd seeds, each member has its own certificate. With even seeds,
/// they share one, as pods share a Secret of Kubernetes, and get each renewal at different times.
pub(super) struct Certificates {
    authority: CertificateAuthority,
    validity: CertValidity,
    /// The newest certificate, if the members share it.
    shared: Option<NodeCertificate>,
    files: BTreeMap<String, NodeCertificate>,
}

impl Certificates {
    pub(super) fn new(run: &Transcript) -> Self {
        let hour = Duration::from_secs(3_600);
        let validity = CertValidity::lasting(run.start() - hour, hour * 24 * 365);
        let mut authority = CertificateAuthority::new(run.seed(), "chaos", validity);
        let is_shared = run.seed().is_multiple_of(2);
        let mut certificates = Self {
            shared: is_shared.then(|| authority.issue("all", validity, &MEMBERS)),
            authority,
            validity,
            files: BTreeMap::new(),
        };
        for id in MEMBERS {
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
                    *shared = self.authority.issue("all", self.validity, &MEMBERS);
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
