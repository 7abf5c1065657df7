//! Reads the system's root certificates.
//!
//! `rustls-native-certs` reads the platform's store. It would also follow `SSL_CERT_FILE` and
//! `SSL_CERT_DIR`, but without decoding those files or limiting their size.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{env, fs};

use phalanx_common::ErrorChain;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::error::CertSource;
use super::input::LoadedPem;

/// Returns the certificates found, and a description of each source that couldn't be read.
pub(crate) fn read() -> (Vec<CertificateDer<'static>>, Vec<String>) {
    let mut files = BTreeSet::from_iter(env::var_os("SSL_CERT_FILE").map(PathBuf::from));
    let directories = env::var_os("SSL_CERT_DIR").unwrap_or_default();
    if files.is_empty() && directories.is_empty() {
        let found = rustls_native_certs::load_native_certs();
        let errors = found.errors.iter().map(ToString::to_string).collect();
        return (found.certs, errors);
    }
    let mut errors = Vec::new();
    for directory in env::split_paths(&directories).filter(|it| !it.as_os_str().is_empty()) {
        match fs::read_dir(&directory) {
            // OpenSSL's directories also contain a link to each file.
            Ok(entries) => files.extend(
                (entries.flatten())
                    .flat_map(|entry| entry.path().canonicalize())
                    .filter(|file| file.is_file()),
            ),
            Err(error) => errors.push(format!("{}: {error}", directory.display())),
        }
    }
    let mut certificates = Vec::new();
    for file in files {
        match LoadedPem::read(CertSource::Certificates, &file) {
            Ok(input) => certificates
                .extend(CertificateDer::pem_slice_iter(input.text().as_bytes()).flatten()),
            Err(error) => errors.push(ErrorChain(&error).to_string()),
        }
    }
    certificates.sort_unstable_by(|a, b| a[..].cmp(&b[..]));
    certificates.dedup();
    (certificates, errors)
}
