//! Tests that the operator's rules stay in force when an application supplies the credentials.

use std::assert_matches;
use std::error::Error;
use std::fs;
use std::time::Duration;

use phalanx::errors::ReloadError;
use phalanx::members::Role;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::{Credentials, Node, NodeBuilder, RefusalCode, StartError, StopReason};
use phalanx_test_support::{TestCa, TestCertificate, seeds};
use rcgen::CertificateParams;
use tempfile::TempDir;
use tokio::time::sleep;

use super::revocation::{has_failed_reload, key_hash};
use crate::support::with_timeout;

type TestResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// Long enough for a node to notice that its files have changed.
const FILE_POLLS: Duration = Duration::from_secs(30);

#[test]
fn loaded_rules_outlast_supplied_and_rotated_credentials() {
    // Credentials enable TLS, so the rules must apply whatever the switch says.
    for switch in [Some("true"), Some("false"), None] {
        for_each_seed(seeds([1]), async |network| {
            let ca = TestCa::new("company");
            let directory = TempDir::new()?;
            let list = directory.path().join("revoked");
            let revoked = issue(&ca, "node-revoked", "first");
            fs::write(&list, key_hash(&revoked.leaf))?;
            let mut settings = vec![
                ("PEERIDENTITY_DNS", "node-{memberId}"),
                ("REVOKEDCERTIFICATESPATH", list.to_str().unwrap()),
            ];
            settings.extend(switch.map(|value| ("ENABLED", value)));
            let builder = load(&network, &settings)?;
            let node = builder
                .credentials(pem(&issue(&ca, "node-0", "first")))
                .start()
                .await?;

            let join = |id: &str, certificate: &TestCertificate| {
                network
                    .node(id)
                    .configure(|config| config.contact_points.clear())
                    .contact_point(node.addr())
                    .credentials(pem(certificate))
                    .start()
            };
            let member = issue(&ca, "node-1", "first");
            let _member = join("1", &member).await?;
            with_timeout(node.wait_until(|live| live.len() == 2)).await?;
            let assert_rules_apply = async || -> TestResult {
                let stranger = join("stranger", &issue(&ca, "billing", "first")).await?;
                assert_eq!(refusal(stranger).await, RefusalCode::IdentityMismatch);
                let revoked = join("revoked", &revoked).await?;
                assert_eq!(refusal(revoked).await, RefusalCode::CertificateRevoked);
                assert_eq!(node.live().len(), 2);
                Ok(())
            };
            assert_rules_apply().await?;

            let renewed = pem(&issue(&ca, "node-0", "second"));
            assert!(node.set_credentials(renewed).await?.is_renewed);
            assert_rules_apply().await?;

            let invalid = node.set_credentials(Credentials::pem("", "")).await;
            assert_matches!(invalid, Err(ReloadError::Load(_)));
            node.reload_tls_without_overlap().await?;
            node.reload_tls_with(|tls| tls.peer_identity.dns.push("backup".into()))
                .await?;
            assert_rules_apply().await?;

            fs::write(&list, key_hash(&member.leaf))?;
            sleep(FILE_POLLS).await;
            assert_eq!(node.live().len(), 1, "the list should still be watched");
            Ok(())
        });
    }
}

#[test]
fn reloads_never_restore_replaced_credential_files() {
    for_each_seed(seeds([1]), async |network| {
        let ca = TestCa::new("company");
        let directory = TempDir::new()?;
        let file = directory.path().join("node.pem");
        let write = |it: TestCertificate| fs::write(&file, it.chain + &it.key);
        write(issue(&ca, "node-0", "first"))?;
        let files = Credentials::files(&file, &file);
        let node = network.node("0").credentials(files).start().await?;

        let supplied = pem(&issue(&ca, "node-0", "second"));
        assert!(node.set_credentials(supplied).await?.is_renewed);
        write(issue(&ca, "node-0", "third"))?;
        assert!(!node.reload_tls().await?.is_renewed);
        Ok(())
    });
}

#[tokio::test]
async fn reloads_survive_a_panicking_edit() -> TestResult {
    let node = Node::builder()
        .member_id("0")
        .bind("127.0.0.1:0")
        .credentials(pem(&TestCa::new("company").issue("node-0")))
        .start()
        .await?;
    let invalid = node.set_credentials(Credentials::pem("", "")).await;
    assert_matches!(invalid, Err(ReloadError::Load(_)));
    assert!(has_failed_reload(&node));
    let handle = node.clone();
    let caller = tokio::spawn(async move {
        let edit = |tls: &mut phalanx::TlsConfig| {
            tls.revoked_certificates = Some("missing".into());
            panic!("bug in the application");
        };
        handle.reload_tls_with(edit).await
    });
    let result = caller.await;
    assert!(
        has_failed_reload(&node),
        "the earlier problem should remain"
    );

    // This would also fail if the unfinished edit had been kept.
    node.reload_tls().await?;
    assert!(
        result.is_err_and(|error| error.is_panic()),
        "the panic should reach the caller"
    );
    Ok(())
}

#[test]
fn tls_settings_without_credentials_prevent_start() {
    for_each_seed(seeds([1]), async |network| {
        for builder in [
            load(&network, &[("ENABLED", "true")])?,
            load(&network, &[("ENABLED", "true")])?.explicit_plaintext(true),
            load(&network, &[("PEERIDENTITY_DNS", "node")])?,
            load(&network, &[("REVOKEDCERTIFICATESPATH", "revoked")])?,
            load(&network, &[("CLIENTAUTH", "required")])?.explicit_plaintext(true),
            load(&network, &[("SYSTEMROOTS", "false")])?,
        ] {
            let error = builder.start().await.unwrap_err();
            assert!(matches!(error, StartError::MissingCredentials), "{error}");
        }
        let half = load(
            &network,
            &[("ENABLED", "true"), ("PRIVATEKEYPATH", "a.key")],
        );
        let error = half
            .expect_err("a key without a chain should be rejected")
            .to_string();
        assert!(error.contains("CERTIFICATECHAINPATH is not set"), "{error}");

        let disabled = [("ENABLED", "false"), ("PEERIDENTITY_DNS", "node")];
        let node = load(&network, &disabled)?.start().await?;
        let late = node.set_credentials(Credentials::files("a", "b")).await;
        assert_matches!(late, Err(ReloadError::TlsDisabled));
        Ok(())
    });
}

/// Loads broker 0's security variables as `config::load` would, and puts it on `network`.
fn load(network: &Testbed, security: &[(&str, &str)]) -> TestResult<NodeBuilder> {
    let variables = security.iter().map(|(name, value)| {
        (
            format!("ZEEBE_BROKER_NETWORK_SECURITY_{name}"),
            value.to_string(),
        )
    });
    let loaded = phalanx_config::load_embedded(Role::Broker, None, variables)?;
    let simulated = network.node("0").config()?;
    Ok(NodeBuilder::from(loaded.node).configure(|config| {
        config.bind_host = simulated.bind_host;
        config.bind_port = simulated.bind_port;
        config.runtime = simulated.runtime;
    }))
}

/// Issues a certificate for `host`, with a different key for each `version`.
fn issue(ca: &TestCa, host: &str, version: &str) -> TestCertificate {
    let params = CertificateParams::new([host.to_owned()]).unwrap();
    ca.issue_for_key(&params, format!("{host} {version}").as_bytes())
}

fn pem(certificate: &TestCertificate) -> Credentials {
    Credentials::pem(&certificate.chain, &certificate.key)
}

async fn refusal(node: Node) -> RefusalCode {
    match with_timeout(node.stopped()).await {
        StopReason::Refused(refusal) => refusal.code,
        other => panic!("the node should be refused, but {other}"),
    }
}
