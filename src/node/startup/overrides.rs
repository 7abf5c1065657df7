//! Detects builder calls that override the operator's restrictions.
//!
//! Code takes precedence over loaded settings, but the operator must be able to see that a
//! restriction no longer applies. Comparing the final configuration with the loaded one covers
//! every setter, in any order.

use crate::config::NodeConfig;

/// Returns the names of the restrictions that were set in `loaded` but differ in `built`.
pub(super) fn overridden_restrictions(
    loaded: &NodeConfig,
    built: &NodeConfig,
) -> Vec<&'static str> {
    let default = NodeConfig::without_id();
    RESTRICTIONS
        .iter()
        .filter(|(_, is_same)| !is_same(loaded, &default) && !is_same(loaded, built))
        .map(|(name, _)| *name)
        .collect()
}

/// Returns whether two configurations agree on one setting.
type Comparison = fn(&NodeConfig, &NodeConfig) -> bool;

#[rustfmt::skip]
const RESTRICTIONS: &[(&str, Comparison)] = &[
    ("clientAuth", |a, b| a.tls.client_auth == b.tls.client_auth),
    ("clusterId", |a, b| a.cluster_id == b.cluster_id),
    ("clusterName", |a, b| a.cluster_name == b.cluster_name),
    ("dialBack", |a, b| a.dial_back == b.dial_back),
    ("filePermissions", |a, b| a.tls.key_permissions == b.tls.key_permissions),
    ("host", |a, b| a.bind_host == b.bind_host),
    #[cfg(feature = "messaging")]
    ("maxMessageSize", |a, b| a.messaging.message_len_max == b.messaging.message_len_max),
    ("onCertificateExpiry", |a, b| a.expired_member == b.expired_member),
    ("peerIdentity or hostnameVerification", |a, b| a.tls.peer_identity == b.tls.peer_identity),
    ("revokedCertificatesPath", |a, b| a.tls.revoked_certificates == b.tls.revoked_certificates),
    ("security.enabled", |a, b| a.require_tls == b.require_tls),
    ("systemRoots", |a, b| a.tls.system_roots == b.tls.system_roots),
    ("token", |a, b| a.token == b.token),
    ("trustedCertificatesPath", |a, b| a.tls.trusted_certificates == b.tls.trusted_certificates),
    ("udpEnabled", |a, b| a.udp == b.udp),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeBuilder;
    use phalanx_trust::{ClientAuth, Credentials, HostnameVerification, TlsConfig};

    fn overridden_by(change: fn(NodeBuilder) -> NodeBuilder) -> Vec<&'static str> {
        let operator = NodeBuilder::new()
            .member_id("1")
            .token("the operator's token")
            .configure(|config| config.udp = false)
            .configure(|config| {
                config.tls.client_auth = ClientAuth::Required;
                config.tls.peer_identity.hostname_verification = HostnameVerification::Require;
            })
            .credentials(Credentials::files("node.pem", "node.key"));
        let loaded = operator.config().unwrap();
        let built = change(loaded.clone().into()).config().unwrap();
        overridden_restrictions(&loaded, &built)
    }

    #[test]
    fn replaced_restrictions_are_named() {
        assert_eq!(overridden_by(|it| it.token("another")), ["token"]);
        assert_eq!(
            overridden_by(|it| it.configure(|config| config.udp = true)),
            ["udpEnabled"]
        );
        assert_eq!(
            overridden_by(|it| it.configure(|config| config.tls = TlsConfig::default())),
            ["clientAuth", "peerIdentity or hostnameVerification"]
        );
    }

    #[test]
    fn credentials_and_added_restrictions_override_nothing() {
        assert!(overridden_by(|it| it.credentials(Credentials::pem("chain", "key"))).is_empty());
        assert!(
            overridden_by(|it| it.configure(|config| config.cluster_id = Some("shop".to_owned())))
                .is_empty()
        );
    }
}
