//! Throwaway certificates for running a development or demo cluster on one machine.
//!
//! The certificates use [`DEV_ORGANIZATION`] as their organisation, which makes nodes log a warning
//! at startup. The CA's key is never written to disk, so adding a node later means generating new
//! certificates for the whole cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{
    Ca, CaRequest, FileBatch, IssueError, IssuedCertificate, NodeCertRequest, NodeKey, self_signed,
};
use crate::store::credentials::Credentials;
use crate::x509::certificate::DEV_ORGANIZATION;
use phalanx_common::Timestamp;

/// An in-memory CA that issues certificates for development.
pub struct DevCertificates {
    ca: Ca,
    lifetime: Duration,
    now: Timestamp,
}

/// Paths to the files written for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DevNodeFiles {
    /// The file to use as `certificateChainPath`. It contains the node's certificate followed by
    /// the CA's.
    pub certificate_chain: PathBuf,
    /// The file to use as `privateKeyPath`.
    pub private_key: PathBuf,
}

impl DevCertificates {
    /// Creates a CA that is backdated by an hour and expires 30 days after `now`.
    ///
    /// # Errors
    ///
    /// Returns [`IssueError::Generate`] if the crypto library fails.
    pub fn new(now: Timestamp) -> Result<Self, IssueError> {
        Self::with_lifetime(DEFAULT_LIFETIME, now)
    }

    /// Like [`DevCertificates::new`], but with a custom `lifetime`.
    ///
    /// # Errors
    ///
    /// Returns [`IssueError::Generate`] if the crypto library fails.
    pub fn with_lifetime(lifetime: Duration, now: Timestamp) -> Result<Self, IssueError> {
        let request = CaRequest {
            common_name: "Phalanx development authority".to_owned(),
            organization: Some(DEV_ORGANIZATION.to_owned()),
            lifetime,
        };
        let ca = Ca::create(&request, now)?;
        Ok(Self { ca, lifetime, now })
    }

    /// Issues a certificate and key in memory.
    ///
    /// The certificate covers the same hosts as those from [`DevCertificates::write_node`].
    ///
    /// # Errors
    ///
    /// Returns an [`IssueError`] if the certificate can't be issued.
    pub fn credentials(&self, name: &str) -> Result<Credentials, IssueError> {
        let issued = self.issue(name)?;
        let key = issued.key_pem.expect("the CA generated the key");
        Ok(Credentials::pem(issued.chain_pem, key.as_str()))
    }

    /// Issues a certificate and writes `NAME.pem` and `NAME.key` to `directory`, creating it if
    /// necessary.
    ///
    /// The certificate covers 127.0.0.1, ::1 and localhost, and is valid for both client and server
    /// use. The key file is readable only by its owner.
    ///
    /// # Errors
    ///
    /// Returns an [`IssueError`] if the certificate can't be issued or written. Existing files are
    /// never overwritten.
    pub fn write_node(&self, directory: &Path, name: &str) -> Result<DevNodeFiles, IssueError> {
        write(self.issue(name)?, directory, name)
    }

    /// Like [`DevCertificates::write_node`], but for `count` nodes numbered from 0. If anything
    /// fails, no files are left behind.
    ///
    /// As with `phalanx certs node`, `node0.pem` is issued to `node-0`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`DevCertificates::write_node`].
    pub fn write_nodes(
        &self,
        directory: &Path,
        count: u16,
    ) -> Result<Vec<DevNodeFiles>, IssueError> {
        let mut files = FileBatch::default();
        let mut nodes = Vec::new();
        for id in 0..count {
            let issued = self.issue(&format!("node-{id}"))?;
            nodes.push(add(&mut files, issued, directory, &format!("node{id}")));
        }
        files.write()?;
        Ok(nodes)
    }

    fn issue(&self, name: &str) -> Result<IssuedCertificate, IssueError> {
        let key = NodeKey::New;
        self.ca.issue(&request(name, self.lifetime), key, self.now)
    }
}

/// Writes a self-signed certificate for all nodes to share, as `NAME.pem` and `NAME.key` in
/// `directory`.
///
/// The certificate is backdated by an hour and expires once `lifetime` has passed. It can't sign
/// other certificates.
///
/// # Errors
///
/// Returns an [`IssueError`] if the certificate can't be issued or written. Existing files are
/// never overwritten.
pub fn write_shared(
    directory: &Path,
    name: &str,
    lifetime: Duration,
    now: Timestamp,
) -> Result<DevNodeFiles, IssueError> {
    write(self_signed(&request(name, lifetime), now)?, directory, name)
}

fn write(
    issued: IssuedCertificate,
    directory: &Path,
    name: &str,
) -> Result<DevNodeFiles, IssueError> {
    let mut files = FileBatch::default();
    let node = add(&mut files, issued, directory, name);
    files.write()?;
    Ok(node)
}

fn request(name: &str, lifetime: Duration) -> NodeCertRequest {
    NodeCertRequest {
        common_name: name.to_owned(),
        organization: Some(DEV_ORGANIZATION.to_owned()),
        lifetime,
        ..NodeCertRequest::default()
    }
}

fn add(
    files: &mut FileBatch,
    issued: IssuedCertificate,
    directory: &Path,
    name: &str,
) -> DevNodeFiles {
    let node = DevNodeFiles {
        certificate_chain: directory.join(format!("{name}.pem")),
        private_key: directory.join(format!("{name}.key")),
    };
    let key = issued.key_pem.expect("the key was just generated");
    files.add_secret(node.private_key.clone(), key);
    files.add(node.certificate_chain.clone(), issued.chain_pem);
    node
}

const DEFAULT_LIFETIME: Duration = Duration::from_secs(30 * 86_400);
#[cfg(test)]
mod tests {
    use rustls::pki_types::ServerName;

    use super::*;
    use crate::{AnchorOrigin, PeerRole, TlsContext, TlsInputs, TlsWarning};

    const NOW: Timestamp = Timestamp::from_secs(1_767_225_600);

    /// Loads the files, asserting that they trigger the development warning.
    fn load(node: DevNodeFiles) -> TlsContext {
        let options = TlsInputs::new(Credentials::files(node.certificate_chain, node.private_key));
        let (context, warnings) = TlsContext::load(&options, NOW).unwrap();
        assert!(
            matches!(&warnings[..], [TlsWarning::ForDevelopment { .. }]),
            "{warnings:?}"
        );
        context
    }

    #[test]
    fn dev_nodes_trust_only_their_own_ca() {
        let directory = tempfile::tempdir().unwrap();
        let make = |certificates: &DevCertificates, name| {
            let made = directory.path().join("made");
            load(certificates.write_node(&made, name).unwrap())
        };
        let certificates = DevCertificates::new(NOW).unwrap();
        let one = make(&certificates, "one");
        let two = make(&certificates, "two");
        let outsider = make(&DevCertificates::new(NOW).unwrap(), "outsider");
        for role in [PeerRole::Client, PeerRole::Server] {
            let peer = one.verify_peer(two.chain(), role, NOW).unwrap();
            assert!(peer.subject().contains("CN=two"), "{}", peer.subject());
            assert_eq!(peer.anchor().origin, AnchorOrigin::ChainFile);
            let refused = one.verify_peer(outsider.chain(), role, NOW);
            assert_eq!(refused.unwrap_err().reason(), "bad-signature");
        }
        let leaf = webpki::EndEntityCert::try_from(&one.chain()[0]).unwrap();
        for name in ["127.0.0.1", "::1", "localhost"] {
            leaf.verify_is_valid_for_subject_name(&ServerName::try_from(name).unwrap())
                .unwrap();
        }
    }

    #[test]
    fn shared_dev_certificate_trusts_only_itself() {
        let directory = tempfile::tempdir().unwrap();
        let make =
            |name| load(write_shared(directory.path(), name, DEFAULT_LIFETIME, NOW).unwrap());
        let one = make("one");
        let other = make("other");
        for role in [PeerRole::Client, PeerRole::Server] {
            let peer = one.verify_peer(one.chain(), role, NOW).unwrap();
            assert!(peer.anchor().is_pinned);
            let refused = one.verify_peer(other.chain(), role, NOW);
            assert_eq!(refused.unwrap_err().reason(), "unknown-issuer");
        }
    }
}
