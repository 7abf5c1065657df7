//! Finds private keys of CAs beside the files of a node. Anybody with such a key can create a
//! certificate for any member.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::options::TlsConfig;
use crate::load::error::CertSource;
use crate::load::input::LoadedPem;
use crate::load::key;
use crate::verify::truststore::check_anchor_ca;
use crate::x509::fingerprint::Fingerprint;

/// The most files that are checked.
const FILES_MAX: usize = 1_000;
/// The longest file that is checked, in bytes. Keys and chains are shorter.
const FILE_LEN_MAX: u64 = 64 << 10;

/// A file that has the private key of a CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExposedCaKey {
    /// The path of the file.
    pub file: PathBuf,
    /// The subject of the CA.
    pub subject: String,
}

/// Looks for private keys of CAs in the directories of a node's certificate files. Encrypted keys
/// do not count.
#[must_use]
pub fn find_exposed_ca_keys(options: &TlsConfig) -> Vec<ExposedCaKey> {
    let files = candidates(options);
    let certificates = files.iter().filter_map(|file| {
        let input = LoadedPem::read(CertSource::TrustedCertificates, file);
        input.and_then(|input| input.certificates()).ok()
    });
    let cas: BTreeMap<_, _> = certificates
        .flatten()
        .filter(|certificate| check_anchor_ca(certificate).is_ok())
        .map(|ca| (Fingerprint::of(ca.spki()), ca.subject().to_string()))
        .collect();
    let own = public_key_fingerprint(&options.private_key);
    files
        .into_iter()
        .filter_map(|file| {
            let key = public_key_fingerprint(&file).filter(|key| Some(key) != own.as_ref())?;
            let subject = cas.get(&key)?.clone();
            Some(ExposedCaKey { file, subject })
        })
        .collect()
}

/// Returns the SHA-256 of the public key that belongs to the private key in a file.
fn public_key_fingerprint(file: &Path) -> Option<Fingerprint> {
    let input = LoadedPem::read(CertSource::PrivateKey, file).ok()?;
    let key = key::load(&input, None).ok()?;
    key.public_key().map(|public| Fingerprint::of(&public))
}

/// Returns the short files in the directories that have one of the node's files.
fn candidates(options: &TlsConfig) -> BTreeSet<PathBuf> {
    let named = [&options.certificate_chain, &options.private_key];
    let store = options.key_store.as_ref().map(|store| &store.file);
    let directories: BTreeSet<PathBuf> = named
        .into_iter()
        .chain(&options.trusted_certificates)
        .chain(store)
        .filter_map(|file| std::path::absolute(file).ok()?.parent().map(Path::to_owned))
        .collect();
    directories
        .iter()
        .filter_map(|directory| fs::read_dir(directory).ok())
        .flatten()
        .filter_map(|entry| {
            let file = entry.ok()?.path();
            // If an orchestrator mounts secrets, these are links.
            let metadata = fs::metadata(&file).ok()?;
            (metadata.is_file() && metadata.len() <= FILE_LEN_MAX).then_some(file)
        })
        .take(FILES_MAX)
        .collect()
}
