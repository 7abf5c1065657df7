//! Unknown keys that seem to enable TLS between nodes. With each of them, a cluster must not use
//! plaintext without an error or a warning.

use std::path::Path;

use crate::source::yaml;
use crate::*;
use phalanx_gossip::member::Role;

const SWITCH: &str = "ZEEBE_BROKER_NETWORK_SECURITY_ENABLED";
const CAMUNDAS_SWITCH: &str = "CAMUNDA_SECURITY_TRANSPORTLAYERSECURITY_CLUSTER_ENABLED";
const CHAIN: &str = "ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAINPATH";
const KEY: &str = "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH";
const STORE: &str = "ZEEBE_BROKER_NETWORK_SECURITY_KEYSTORE_FILEPATH";
/// There is no warning, because the name belongs to other software, or does not ask for TLS.
const NO_WARNING: &str = "";

/// The suffixes of variables that begin with `ZEEBE_BROKER_` and seem to enable TLS.
const SUFFIXES: &str = "SECURITY_ENABLED=true TLS_ENABLED=on TLS=1 ENABLE_TLS=TRUE _SECURITY__ENABLED=true \
    NETWORK_TLS_ENABLED=true NETWORK_INTERNALAPI_SECURITY_ENABLED=true \
    CLUSTER_SECURITY_ENABLED=true GATEWAY_CLUSTER_SECURITY_ENABLED=true TLS_DISABLED=false \
    NETWROK_SECURITY_ENABLED=true SECRUITY_ENABELD=true TSL_ENABLED=true SECURE=true \
    TLS_MODE=required DATAPLANE_MTLS=required ENCRYPTED=true TLS_SECRET=zeebe-tls SKIP_TLS=false \
    SECURITY_PROTOCOL=SSL PROTOCOL=tls REQUIRE_TLS=true TLS_REQUIRED=true DISABLE_TLS=false \
    INSECURE=false PLAINTEXT=false";
/// Other variables, by the correct name in the error.
const VARIABLES: [(&str, &str); 6] = [
    (
        SWITCH,
        "PHALANX_GATEWAY_TLS_ENABLED=true ZEBEE_BROKER_TLS_ENABLED=true \
         ZEEBE_SECURITY_ENABLED=yes ZEEBE_GATEWAY_CLUSTER_SECURITY_ENABLED=true \
         ZEBEE_BROKER_NETWORK_SECURITY_ENABLED=true BROKER_NETWORK_SECURITY_ENABLED=true \
         PHALANX_REPLICA_SSL_POLICY=strict ATOMIX_CLUSTER_MESSAGING_TLS_ENABLED=true \
         PHALANX_TLS_ENABLED=true",
    ),
    (
        CAMUNDAS_SWITCH,
        "CAMUNDA_SECURITY_TRANSPORTSECURITY_CLUSTER_ENABLED=true \
         CAMUNDA_SECURITY_TLS_CLUSTER_ENABLED=true CAMUNDA_CLUSTER_SECURITY_ENABLED=true \
         CAMUNDA_CLUSTER_NETWORK_SECURITY_ENABLED=true",
    ),
    (
        CHAIN,
        "ZEEBE_SECURITY_CERTIFICATECHAINPATH=/a.pem ZEEBE_BROKER_CERTIFICATECHAINPATH=/a.pem \
         ZEEBE_TLS_CERT_FILE=/a.pem ZEEBE_BROKER_CERT=/a.pem \
         ZEEBE_BROKER_CERTIFICATE_PATH=/a.pem",
    ),
    (
        KEY,
        "ZEEBE_BROKER_KEY=/a.key ZEEBE_TLS_KEY_FILE=/a.pem ZEEBE_BROKER_PEER_KEY_FILE=/a.pem",
    ),
    (
        STORE,
        "PHALANX_SSL_KEYSTORE_PATH=/a.pem ZEEBE_BROKER_KEYSTORE_PATH=/a.pem",
    ),
    (
        NO_WARNING,
        "PHALANX_ADMIN_CA=/ca.pem SSL_CERT_FILE=/etc/ssl/cert.pem SECURITY_KEY=abc \
         NODE_EXTRA_CA_CERTS=/a.pem NODE_TLS_REJECT_UNAUTHORIZED=0 SERVER_SSL_ENABLED=true \
         ZEEBE_BROKER_PROCESS_LIMIT=8 ZEEBE_BROKER_SECURITY_PROTOCOL=PLAINTEXT \
         ZEEBE_BROKER_INSECURE=true ZEEBE_BROKER_DATA_BACKUP_S3_SSL_ENABLED=true \
         ZEEBE_BROKER_THREADS_CPUTHREADCOUNT=2 ZEEBE_BROKER_SECURITY_ENABLED=false \
         ZEEBE_BROKER_SECURITY_ENABLED= ZEEBE_BROKER_TLS_DISABLED_BY=x \
         ZEEBE_BROKER_EXPORTERS_ES_ARGS_SECURITY_ENABLED=true \
         ZEEBE_CLIENT_SECURITY_PLAINTEXT=false ZEEBE_CA_CERTIFICATE_PATH=/a.pem \
         CAMUNDA_LICENSE_KEY=abc CAMUNDA_API_GRPC_SSL_ENABLED=true \
         CAMUNDA_DATABASE_SECURITY_ENABLED=true CAMUNDA_SECURITY_AUTHORIZATIONS_ENABLED=true \
         CAMUNDA_SECURITY_CSRF_ENABLED=true",
    ),
];

/// Returns the warnings, or the errors.
fn load(section: Role, yaml: &str, variables: &[(&str, &str)]) -> Result<String, String> {
    let root = yaml::parse(yaml).unwrap();
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let variables = variables.iter().map(owned);
    match load_mappings(section, Path::new("c.yaml"), &[&root], variables) {
        Ok(loaded) => Ok(super::specific_warnings(&loaded)),
        Err(ConfigError::Settings { problems, .. }) => Err(lines(&problems)),
        Err(error) => panic!("{error}"),
    }
}

fn lines(problems: &[Diagnostic]) -> String {
    let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
    lines.join("\n")
}

/// Expects that these settings stop a node, and that they do not if the TLS switch is set.
fn expect_tls_typo(section: Role, yaml: &str, variables: &[(&str, &str)], suggestion: &str) {
    let error = load(section, yaml, variables).expect_err(&format!("{yaml} {variables:?}"));
    assert!(error.contains("asks for TLS, but is not read"), "{error}");
    assert!(
        error.contains(&format!("write {suggestion}")),
        "{suggestion}: {error}"
    );
    let switch = &schema::security_key(section, "enabled").variable;
    let decided = [variables, &[(switch.as_str(), "false")]].concat();
    let decided = load(section, yaml, &decided);
    assert!(decided.is_ok(), "{decided:?}");
}

#[test]
fn unknown_tls_env_var_prevents_startup() {
    for (suggestion, variables) in VARIABLES {
        for variable in variables.split(' ') {
            let variable = variable.split_once('=').unwrap();
            match suggestion {
                NO_WARNING => assert_eq!(load(Role::Broker, "", &[variable]), Ok(String::new())),
                suggestion => expect_tls_typo(Role::Broker, "", &[variable], suggestion),
            }
        }
    }
    for variable in SUFFIXES.split(' ') {
        let (end, value) = variable.split_once('=').unwrap();
        let name = format!("ZEEBE_BROKER_{end}");
        expect_tls_typo(Role::Broker, "", &[(&name, value)], SWITCH);
    }
    let parts = "TRANSPORT PEER INTERNODE INTER_BROKER REPLICATION GOSSIP COMMUNICATION ANY_OTHER";
    for part in parts.split(' ') {
        for (prefix, suggestion) in [
            ("ZEEBE_BROKER", SWITCH),
            ("PHALANX", SWITCH),
            ("CAMUNDA_CLUSTER", CAMUNDAS_SWITCH),
        ] {
            let variable = format!("{prefix}_{part}_TLS_ENABLED");
            expect_tls_typo(Role::Broker, "", &[(&variable, "true")], suggestion);
        }
    }
    let suggestion = "ZEEBE_GATEWAY_CLUSTER_SECURITY_ENABLED";
    expect_tls_typo(Role::Gateway, "", &[(SWITCH, "true")], suggestion);
    let near = ("CAMUNDA_CLUSTER_SECURITY_ENABLED", "true");
    expect_tls_typo(Role::Gateway, "", &[near], CAMUNDAS_SWITCH);
}

#[test]
fn unknown_tls_config_key_prevents_startup() {
    for yaml in [
        "security: {enabled: true}",
        "tls: true",
        "tls: {enabled: \"true\"}",
        "tls: {disabled: false}",
        "network: {security: {enabled: yes}}",
        "zeebe: {security: {enabled: true}}",
        "zeebe: {broker: {security: {enabled: on}}}",
        "zeebe: {broker: {security: {enabled: '${UNSET}'}}}",
        "zeebe: {broker: {tls: required}}",
        "zeebe: {broker: {security: [{enabled: true}]}}",
        "zeebe: {broker: {cluster: {security: {enabled: true}}}}",
        "zeebe: {gateway: {cluster: {security: {enabled: true}}}}",
        "ZEEBE: {BROKER: {SECURITY: {ENABLED: true}}}",
        "zeebe.broker.netwrok.security.enabled: true",
        "distributed: {mode: worker, master: {host: h, tls: {disabled: false}}}",
        "Orchestrator: {TLS: {ServerCert: /a.pem, ServerKey: /a.key}}",
        "server: {port: 1, zeebe: {broker: {network: {security: {enabled: true}}}}}",
        "xpack.security.transport.ssl.enabled: true",
        "peer-transport-security: {cert-file: /a.pem}",
        "server_encryption_options: {internode_encryption: all}",
    ] {
        // The file has a setting of Zeebe, so it is a configuration of a node.
        let yaml = format!("zeebe.broker.cluster.nodeId: 1\n{yaml}\n");
        let suggestion = "zeebe.broker.network.security.";
        expect_tls_typo(Role::Broker, &yaml, &[], suggestion);
    }
    // A file may have as many spellings of a name as the environment.
    let yaml = format!("{SWITCH}: true");
    let error = load(Role::Broker, &yaml, &[]).unwrap_err();
    assert!(error.contains("switches TLS on"), "{error}");
    let yaml = "zeebe.broker.security.certificateChainPath: a.pem";
    let error = load(Role::Broker, yaml, &[]).unwrap_err();
    let remedy = "write zeebe.broker.network.security.certificateChainPath \
        and set zeebe.broker.network.security.enabled to true, or set it to false";
    assert!(error.contains(remedy), "{error}");
    let yaml = "server.ssl.enabled: true\nspring.ssl.bundle.pem.a.keystore.certificate: /a.pem\n\
        my: {tls: true}\nzeebe.broker.network.security.enabled: false\n";
    assert_eq!(load(Role::Broker, yaml, &[]), Ok(String::new()));
}

#[test]
fn tls_settings_of_any_product_prevent_startup() {
    let files = "cert_file peer-cert-file certificate certs-dir certChainPath key_file key \
        certificate-private-key-path ca_file trusted-ca-file certificate_authorities ca-cert-file \
        truststore.path trustStore keystore.location key.password key-file-pass";
    let checks = "verify_incoming client-cert-auth require_client_auth mutualAuthentication \
        verification_mode endpoint.identification.algorithm allowed-cn timeout";
    for (names, sections) in [
        (files, "zeebe.broker camunda.security"),
        (
            checks,
            "zeebe.tls camunda.security other.ssl other.security",
        ),
    ] {
        for name in names.split(' ') {
            for section in sections.split(' ') {
                let yaml = format!("{section}.{name}: a");
                expect_tls_typo(Role::Broker, &yaml, &[], "");
            }
        }
    }
}

#[test]
fn unknown_tls_like_env_var_suggests_real_setting() {
    for (name, suggestion) in [
        ("BROKER_USE_TLS", SWITCH),
        ("BROKER_TLS", SWITCH),
        ("CLUSTER_TLS_ENABLED", SWITCH),
        ("MTLS", SWITCH),
        ("SECURE", SWITCH),
        ("TLS_ENABLED", SWITCH),
        // These are for TLS between Zeebe's gateway and its clients.
        ("ZEEBE_BROKER_GATEWAY_SECURITY_ENABLED", SWITCH),
        (
            "ZEEBE_GATEWAY_SECURITY_ENABLED",
            "ZEEBE_GATEWAY_CLUSTER_SECURITY_ENABLED",
        ),
        ("CAMUNDA_SECURITY_SSL_ENABLED", CAMUNDAS_SWITCH),
    ] {
        let warnings = load(Role::Broker, "", &[(name, "true")]).unwrap();
        assert!(warnings.contains(suggestion), "{name}: {warnings}");
        let decided = load(Role::Broker, "", &[(name, "true"), (SWITCH, "false")]);
        assert_eq!(decided, Ok(String::new()), "{name}");
    }
}

#[test]
fn unknown_key_in_security_section_is_always_rejected() {
    for name in ["ENABLE", "SECURITY_ENABLED", "CERTIFICATEPATH"] {
        let name = format!("ZEEBE_BROKER_NETWORK_SECURITY_{name}");
        for variables in [
            &[(&*name, "true")][..],
            &[(&name, "true"), (SWITCH, "false")],
        ] {
            let error = load(Role::Broker, "", variables).unwrap_err();
            assert!(error.contains("did you mean"), "{error}");
        }
    }
}

#[test]
fn tls_env_var_used_in_placeholder_does_not_warn() {
    let yaml = "zeebe.broker.network.security: {enabled: '${TLS_ENABLED}', \
        certificateChainPath: a.pem, privateKeyPath: a.key}";
    let warnings = load(Role::Broker, yaml, &[("TLS_ENABLED", "true")]);
    assert_eq!(warnings, Ok(String::new()));
}
