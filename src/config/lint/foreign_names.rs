//! Names of other products for the settings below `security`, and their equivalents in Phalanx.
//!
//! `docs/SECURITY.md` has the same table, and a test compares the two.

use crate::schema;
use phalanx_gossip::member::Role;

/// One row of the table.
struct ForeignSetting {
    /// The equivalent in Phalanx.
    equivalent: SettingEquivalent,
    /// Products, each with its names.
    names: &'static [(&'static str, &'static [&'static str])],
}

/// The equivalent in Phalanx of a name of another product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SettingEquivalent {
    /// There is none. The text says what to do instead.
    Advice(&'static str),
    /// A setting below `security`.
    Setting(&'static str),
}

/// Finds the longest suffix of a name that matches a setting below `security`. Returns its
/// equivalent, and the number of words before the suffix.
pub(crate) fn match_suffix(parts: &[String]) -> Option<(SettingEquivalent, usize)> {
    (0..parts.len()).find_map(|start| Some((find(&parts[start..].concat())?, start)))
}

fn find(word: &str) -> Option<SettingEquivalent> {
    let section = schema::security(Role::Broker);
    let own = schema::keys_of(Role::Broker).find_map(|key| {
        let name = key.path.strip_prefix(section)?.strip_prefix('.')?;
        (schema::normalize(name) == word).then_some(SettingEquivalent::Setting(name))
    });
    own.or_else(|| {
        let has = |row: &&ForeignSetting| {
            row.names
                .iter()
                .flat_map(|(_, names)| *names)
                .any(|name| schema::normalize(name) == word)
        };
        Some(TABLE.iter().find(has)?.equivalent)
    })
}

#[rustfmt::skip]
const TABLE: &[ForeignSetting] = &[
    setting("enabled", &[
        ("Cassandra", &["internode_encryption"]),
    ]),
    setting("certificateChainPath", &[
        ("Cribl", &["certPath"]), ("Bacalhau", &["ServerCert"]), ("Calico", &["ServerCertFile", "TyphaCertFile"]),
        ("Consul, NATS and Redis", &["cert_file"]), ("etcd", &["peer-cert-file"]), ("Elasticsearch", &["certificate"]),
        ("CockroachDB", &["certs-dir"]),
        ("others", &["cert", "crt", "certificatePath", "certificateFile", "certificateChainFile", "certChainPath", "tlsCert"]),
    ]),
    setting("privateKeyPath", &[
        ("Cribl", &["privKeyPath"]), ("Bacalhau", &["ServerKey"]), ("Calico", &["ServerKeyFile", "TyphaKeyFile"]),
        ("Consul, NATS and Redis", &["key_file"]), ("etcd", &["peer-key-file"]), ("Elasticsearch", &["key"]),
        ("Camunda", &["certificate-private-key-path"]),
        ("others", &["keyPath", "privateKeyFile", "certificateKeyPath", "certificateKeyFile", "certificatePrivateKey", "tlsKey"]),
    ]),
    setting("trustedCertificatesPath", &[
        ("Cribl", &["caPath"]), ("Bacalhau", &["CACert"]), ("Calico", &["CAFile", "TyphaCAFile"]),
        ("Consul and NATS", &["ca_file"]), ("etcd", &["trusted-ca-file", "peer-trusted-ca-file"]),
        ("Elasticsearch", &["certificate_authorities", "truststore.path"]), ("Redis", &["ca-cert-file"]),
        ("Kafka", &["truststore.location"]), ("Cassandra and Hazelcast", &["trustStore"]),
        ("Node.js", &["NODE_EXTRA_CA_CERTS"]),
        ("others", &["ca", "caCertificate", "caCertPath", "caCertificatePath", "trustedCertificates", "trustCertificate"]),
    ]),
    setting("keyStore.filePath", &[
        ("Kafka", &["keystore.location"]), ("Elasticsearch", &["keystore.path"]), ("Cassandra and Hazelcast", &["keyStore"]),
        ("others", &["keystoreFile"]),
    ]),
    setting("privateKeyPassword", &[
        ("Cribl", &["passphrase"]), ("Elasticsearch", &["secure_key_passphrase"]), ("Kafka", &["key.password"]),
        ("Redis", &["key-file-pass"]),
    ]),
    setting("clientAuth", &[
        ("Cribl", &["requestCert"]), ("Consul", &["verify_incoming"]), ("etcd", &["client-cert-auth", "peer-client-cert-auth"]),
        ("NATS", &["verify"]), ("Elasticsearch", &["client_authentication"]), ("Cassandra", &["require_client_auth"]),
        ("Hazelcast", &["mutualAuthentication"]), ("Redis", &["auth-clients"]),
    ]),
    setting("hostnameVerification", &[
        ("Consul", &["verify_server_hostname"]), ("Elasticsearch", &["verification_mode"]),
        ("Kafka", &["endpoint.identification.algorithm"]), ("Cassandra", &["require_endpoint_verification"]),
    ]),
    setting("peerIdentity.commonName", &[
        ("Cribl", &["commonNameRegex"]), ("Calico", &["ClientCN", "TyphaCN"]), ("etcd", &["allowed-cn", "peer-cert-allowed-cn"]),
        ("CockroachDB", &["cert-principal-map"]),
    ]),
    setting("peerIdentity.dns", &[
        ("etcd", &["allowed-hostname", "peer-cert-allowed-hostname"]),
    ]),
    setting("peerIdentity.uri", &[
        ("Calico", &["ClientURISAN", "TyphaURISAN"]),
    ]),
    setting("handshakeTimeout", &[
        ("Bacalhau", &["ServerTimeout"]), ("NATS", &["timeout"]),
    ]),
    advice("you cannot switch verification off. Make certificates with `phalanx certs dev certificates`", &[
        ("Cribl", &["rejectUnauthorized"]), ("Calico", &["insecureSkipVerify"]), ("CockroachDB", &["insecure"]),
        ("Consul", &["verify_outgoing"]),
    ]),
    advice("Phalanx always uses TLS 1.3", &[
        ("Cribl", &["minVersion", "maxVersion"]), ("Consul", &["tls_min_version"]), ("Kafka", &["enabled.protocols"]),
        ("Elasticsearch", &["supported_protocols"]), ("Cassandra", &["accepted_protocols"]), ("Redis", &["protocols"]),
        ("others", &["protocol", "version", "tlsVersion", "ciphers", "cipherSuites", "cipher_suites"]),
    ]),
];

type ForeignProductSettings = &'static [(&'static str, &'static [&'static str])];

const fn setting(name: &'static str, names: ForeignProductSettings) -> ForeignSetting {
    ForeignSetting {
        equivalent: SettingEquivalent::Setting(name),
        names,
    }
}

const fn advice(text: &'static str, names: ForeignProductSettings) -> ForeignSetting {
    ForeignSetting {
        equivalent: SettingEquivalent::Advice(text),
        names,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn other_products_setting_names_map_to_existing_settings() {
        let mut seen = BTreeMap::new();
        for row in TABLE {
            if let SettingEquivalent::Setting(name) = row.equivalent {
                schema::security_key(Role::Broker, name);
            }
            for name in row.names.iter().flat_map(|(_, names)| *names) {
                let other = seen.insert(schema::normalize(name), row.equivalent);
                assert!(other.is_none_or(|other| other == row.equivalent), "{name}");
            }
        }
    }
}
