//! Finds the setting below `security` that an unknown name probably means.
//!
//! A name matches if it is that of the setting, if it is in the TLS guides of Bacalhau, Calico or
//! Cribl, whose recipes work with Phalanx, or if it consists of words for certificates and keys.

use crate::schema;
use phalanx_gossip::member::Role;

/// The equivalent in Phalanx of a name of another product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SettingEquivalent {
    /// There is none. The text says what to do instead.
    Advice(&'static str),
    /// A setting below `security`.
    Setting(&'static str),
}

use SettingEquivalent::{Advice, Setting};

/// The names in the guides that [`CREDENTIAL_WORDS`] do not cover.
#[rustfmt::skip]
const GUIDE_NAMES: &[(SettingEquivalent, &[&str])] = &[
    (Setting("certificateChainPath"), &["ServerCert", "ServerCertFile", "TyphaCertFile"]),
    (Setting("privateKeyPath"), &["ServerKey", "ServerKeyFile", "TyphaKeyFile"]),
    (Setting("trustedCertificatesPath"), &["TyphaCAFile", "NODE_EXTRA_CA_CERTS"]),
    (Setting("clientAuth"), &["requestCert"]),
    (Setting("peerIdentity.commonName"), &["commonNameRegex", "ClientCN", "TyphaCN"]),
    (Setting("peerIdentity.uri"), &["ClientURISAN", "TyphaURISAN"]),
    (Setting("handshakeTimeout"), &["ServerTimeout"]),
    (Advice("you cannot switch verification off. Make certificates with `phalanx certs dev certificates`"), &["rejectUnauthorized", "insecureSkipVerify"]),
    (Advice("Phalanx always uses TLS 1.3"), &["minVersion", "maxVersion"]),
];

/// Words for certificates and keys, by their setting. If a name has several, the first row counts.
#[rustfmt::skip]
const CREDENTIAL_WORDS: [(&str, &[&str]); 5] = [
    ("privateKeyPassword", &["keypassword", "passphrase"]),
    ("keyStore.filePath", &["keystore"]),
    ("trustedCertificatesPath", &["authorities", "ca", "trust", "trusted"]),
    ("privateKeyPath", &["key"]),
    ("certificateChainPath", &["cert", "certificate", "certificates", "certs", "crt"]),
];
/// The words that may stand beside them.
const QUALIFIERS: [&str; 11] = [
    "chain", "dir", "file", "location", "pass", "path", "peer", "priv", "private", "secure",
    "store",
];

/// Finds the longest suffix of a name that matches a setting below `security`. Returns its
/// equivalent, and the number of words before the suffix.
pub(crate) fn match_suffix(parts: &[String]) -> Option<(SettingEquivalent, usize)> {
    (0..parts.len()).find_map(|start| Some((find(&parts[start..].concat())?, start)))
}

fn find(word: &str) -> Option<SettingEquivalent> {
    let section = schema::security(Role::Broker);
    let own = schema::keys_of(Role::Broker).find_map(|key| {
        let name = key.path.strip_prefix(section)?.strip_prefix('.')?;
        (schema::normalize(name) == word).then_some(Setting(name))
    });
    let in_guide = GUIDE_NAMES.iter().find_map(|(equivalent, names)| {
        let is_match = names.iter().any(|name| schema::normalize(name) == word);
        is_match.then_some(*equivalent)
    });
    own.or(in_guide)
        .or_else(|| credential_setting(word).map(Setting))
}

/// Returns the setting for a name that has only words for credentials and their qualifiers.
fn credential_setting(mut name: &str) -> Option<&'static str> {
    let credentials = CREDENTIAL_WORDS.iter().flat_map(|(_, words)| *words);
    let vocabulary = credentials.chain(&QUALIFIERS);
    let mut found = Vec::new();
    while !name.is_empty() {
        let matching = vocabulary.clone().filter(|word| name.starts_with(**word));
        let word = matching.max_by_key(|word| word.len())?;
        name = &name[word.len()..];
        found.push(word);
    }
    CREDENTIAL_WORDS.iter().find_map(|(setting, words)| {
        let is_found = words.iter().any(|word| found.contains(&word));
        is_found.then_some(*setting)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_products_setting_names_map_to_existing_settings() {
        for (equivalent, names) in GUIDE_NAMES {
            if let Setting(name) = equivalent {
                schema::security_key(Role::Broker, name);
            }
            for name in *names {
                assert_eq!(find(&schema::normalize(name)), Some(*equivalent), "{name}");
            }
        }
        for (setting, words) in CREDENTIAL_WORDS {
            schema::security_key(Role::Broker, setting);
            assert_eq!(find(&format!("{}path", words[0])), Some(Setting(setting)));
        }
        for name in ["replica", "partitionkey", "password", "path"] {
            assert_eq!(find(name), None, "{name}");
        }
    }
}
