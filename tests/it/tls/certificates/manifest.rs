//! The corpus manifest, whose fields are documented in `tests/certs/generate.sh`.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use phalanx_common::Timestamp;
use phalanx_test_support::repository;
use phalanx_trust::{CertLoadError, PeerIdentityConfig, PeerRole, TlsContext, TlsInputs};
use serde::Deserialize;
use tempfile::NamedTempFile;

use crate::tls::with_clock_at;

/// The checked-in certificates and keys, and the cases that use them.
pub(crate) struct CertCorpus {
    directory: PathBuf,
    manifest: CorpusManifest,
}

#[derive(Deserialize)]
struct CorpusManifest {
    format: u32,
    now: u64,
    cases: Vec<CertCase>,
}

#[derive(Deserialize)]
pub(crate) struct CertCase {
    pub(crate) name: String,
    group: String,
    pub(crate) kind: CertCaseKind,
    presents: Option<String>,
    pub(crate) chain: Option<String>,
    key: Option<String>,
    pub(crate) passphrase: Option<String>,
    #[serde(default)]
    pub(crate) trust: Vec<String>,
    pub(crate) own_chain: Option<String>,
    pub(crate) own_key: Option<String>,
    pub(crate) system_roots: Option<String>,
    #[serde(default)]
    identity: ManifestIdentity,
    pub(crate) at: Option<u64>,
    pub(crate) count: Option<usize>,
    pub(crate) expect: ExpectedResult,
    pub(crate) reason: String,
    pub(crate) why: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ManifestIdentity {
    cn: Vec<String>,
    dns: Vec<String>,
    ip: Vec<String>,
    uri: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum CertCaseKind {
    Handshake,
    Load,
    Verify,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ExpectedResult {
    Accept,
    LoadError,
    Reject,
}

impl CertCorpus {
    pub(crate) fn open() -> Self {
        let directory = repository().join("tests/certs/corpus");
        let manifest: CorpusManifest =
            serde_json::from_slice(&fs::read(directory.join("manifest.json")).unwrap()).unwrap();
        assert_eq!(manifest.format, 1);
        Self {
            directory,
            manifest,
        }
    }

    /// Returns the fixed time at which cases are verified.
    pub(crate) const fn now(&self) -> Timestamp {
        Timestamp::from_secs(self.manifest.now)
    }

    /// Loads a node whose clock is stopped at [`Self::now`].
    pub(crate) fn load(&self, config: &TlsInputs) -> Result<TlsContext, CertLoadError> {
        let (context, _) = TlsContext::load(config, self.now())?;
        Ok(self.with_fixed_clock(&context))
    }

    pub(crate) fn with_fixed_clock(&self, context: &TlsContext) -> TlsContext {
        with_clock_at(context, self.now())
    }

    pub(crate) fn cases(&self) -> &[CertCase] {
        &self.manifest.cases
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.directory.join(file)
    }

    pub(crate) fn read(&self, file: &str) -> Vec<u8> {
        fs::read(self.path(file)).unwrap()
    }

    pub(crate) fn read_all(&self, files: &[String]) -> Vec<u8> {
        files.iter().flat_map(|file| self.read(file)).collect()
    }

    /// Concatenates `files` into a temporary file, or returns `None` if there are none.
    pub(crate) fn join(&self, files: &[String]) -> Option<NamedTempFile> {
        if files.is_empty() {
            return None;
        }
        let mut joined = NamedTempFile::new().unwrap();
        joined.write_all(&self.read_all(files)).unwrap();
        Some(joined)
    }
}

impl CertCase {
    pub(crate) fn chain(&self) -> &str {
        self.chain.as_deref().expect("the case should set `chain`")
    }

    pub(crate) fn key(&self) -> &str {
        self.key.as_deref().expect("the case should set `key`")
    }

    /// Returns the verifier's identity rules.
    pub(crate) fn identity(&self) -> PeerIdentityConfig {
        let mut rules = PeerIdentityConfig::default();
        rules.common_name = self.identity.cn.clone();
        rules.dns = self.identity.dns.clone();
        rules.ip = self.identity.ip.clone();
        rules.uri = self.identity.uri.clone();
        rules
    }

    /// Returns `true` if the case tests validity dates. The certificates in all other cases never
    /// expire.
    pub(crate) fn depends_on_time(&self) -> bool {
        self.group == "dates" || ["expired", "not-yet-valid"].contains(&self.reason.as_str())
    }

    pub(crate) fn has_identity(&self) -> bool {
        self.identity() != PeerIdentityConfig::default()
    }

    /// Returns the roles to present the certificate in, which is both unless the case is specific
    /// to one.
    pub(crate) fn roles(&self) -> &'static [PeerRole] {
        match (self.group.as_str(), self.presents.as_deref()) {
            ("usage", Some("client")) => &[PeerRole::Client],
            ("usage", _) => &[PeerRole::Server],
            _ => &[PeerRole::Server, PeerRole::Client],
        }
    }
}
