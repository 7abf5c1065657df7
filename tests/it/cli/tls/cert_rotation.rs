//! Tests replacing certificate files under running brokers.
//!
//! The scenarios in `simulations/rotation` go further and wait for the old certificates to expire.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use phalanx_common::Timestamp;
use phalanx_test_support::TestCa;
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyUsagePurpose, SanType, date_time_ymd,
};
use serde_json::Value;

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, all_but, phalanx, wait_for_view,
};
use crate::support::{now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// What the certificate file contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChainFile {
    LeafOnly,
    WithCa,
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    let date = |at: Timestamp| date_time_ymd(1970, 1, 1) + Duration::from_secs(at.as_secs());
    params.not_before = date(now() - Duration::from_secs(60));
    params.not_after = date(now() + YEAR);
    params
}

/// Certificate files shared by all brokers, like a mounted Kubernetes Secret.
struct MountedSecret<'a> {
    fixture: &'a BrokerFixture,
}

impl MountedSecret<'_> {
    fn files(&self, id: usize) -> NodeCertFiles {
        let directory = self.fixture.directory().join(id.to_string());
        fs::create_dir_all(&directory).unwrap();
        NodeCertFiles {
            chain: directory.join("tls.crt"),
            key: directory.join("tls.key"),
            trusted: None,
        }
    }

    /// Installs one new shared certificate on these brokers.
    fn replace(&self, ids: &[usize], issuer: &TestCa, contents: ChainFile) {
        let mut params = params("zeebe");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.subject_alt_names = vec![SanType::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST))];
        let issued = issuer.issue_with(&params);
        let chain = match contents {
            ChainFile::LeafOnly => issued.leaf,
            ChainFile::WithCa => issued.chain,
        };
        for id in ids {
            let files = self.files(*id);
            fs::write(&files.chain, &chain).unwrap();
            fs::write(&files.key, &issued.key).unwrap();
        }
    }

    fn start(&self, id: usize) -> BrokerProcess {
        let security = BrokerSecurity::Tls(self.files(id));
        let mut variables = self.fixture.variables(id, &security, &[0, 1, 2]);
        let interval = "ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL";
        variables.push((interval, "500ms".to_owned()));
        self.fixture.start_with_env(id, &variables)
    }

    fn start_cluster(&self) -> Vec<BrokerProcess> {
        let brokers: Vec<_> = (0..3).map(|id| self.start(id)).collect();
        wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
        brokers
    }
}

/// Waits until every broker presents the certificate in its files and has stopped trusting anything
/// that was removed from them.
fn wait_for_rotation(brokers: &[BrokerProcess]) {
    wait_until("the rotation is complete", TIMEOUT, || {
        brokers.iter().try_for_each(|broker| {
            // Read the log first, because the status also looks complete before a rotation starts.
            let is_shown = broker.process.stderr().contains("is_renewed=true");
            let seen = broker.get("/certificates")?;
            let is_complete =
                seen["next"].is_null() && seen["previous_anchors"] == Value::Array(Vec::new());
            if is_complete && is_shown {
                Ok(())
            } else {
                Err(format!("by {}: {seen}", broker.id))
            }
        })
    });
}

/// Asserts that no member died or left. Suspicions are tolerated, since a busy machine can cause
/// them.
fn assert_no_member_lost(brokers: &[BrokerProcess]) {
    for broker in brokers {
        wait_for_view(&[broker], &alive(0..3));
        let lost = [broker.events("MemberDied"), broker.events("MemberLeft")].concat();
        assert!(
            lost.is_empty(),
            "broker {} lost members: {lost:?}",
            broker.id
        );
    }
}

/// The updated Secret contains either just the new certificate, or the certificate and a new CA.
#[ignore = "takes seconds without --release"]
#[test]
fn simultaneous_certificate_rotation_loses_no_member() {
    let old = TestCa::new("old");
    let new = TestCa::new("new");
    for (next, contents) in [(&old, ChainFile::LeafOnly), (&new, ChainFile::WithCa)] {
        let fixture = BrokerFixture::new(3);
        let secret = MountedSecret { fixture: &fixture };
        secret.replace(&[0, 1, 2], &old, contents);
        let mut brokers = secret.start_cluster();
        secret.replace(&[0, 1, 2], next, contents);
        wait_for_rotation(&brokers);
        assert_no_member_lost(&brokers);
        brokers[0].signal("TERM");
        brokers[0].wait();
        brokers[0] = secret.start(0);
        wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
    }
}

/// CAs such as Let's Encrypt rotate between several intermediates, and none of the files contain
/// the root.
#[test]
fn rotation_to_new_intermediate_ca_succeeds() {
    let root = TestCa::new("root");
    let [one, two] = ["R12", "R13"].map(|name| root.intermediate(name));
    let fixture = BrokerFixture::new(3);
    let secret = MountedSecret { fixture: &fixture };
    secret.replace(&[0, 1, 2], &one, ChainFile::WithCa);
    let brokers = secret.start_cluster();
    // Update the brokers one at a time. The earlier ones wait for the last.
    for (id, broker) in brokers.iter().enumerate() {
        secret.replace(&[id], &two, ChainFile::WithCa);
        broker
            .process
            .wait_for_stderr("now trusting the new certificates");
    }
    wait_for_rotation(&brokers);
    assert_no_member_lost(&brokers);
}

/// The restarted broker distrusts every member that still presents the old certificate, but keeps
/// trying because those members announce their next certificate.
#[test]
fn daemon_restarted_during_ca_rotation_rejoins() {
    let old = TestCa::new("old");
    let new = TestCa::new("new");
    let fixture = BrokerFixture::new(3);
    let secret = MountedSecret { fixture: &fixture };
    secret.replace(&[0, 1, 2], &old, ChainFile::WithCa);
    let mut brokers = secret.start_cluster();
    secret.replace(&[0, 1], &new, ChainFile::WithCa);
    wait_until("brokers 0 and 1 wait for broker 2", TIMEOUT, || {
        brokers[..2].iter().try_for_each(|broker| {
            let seen = broker.get("/certificates")?;
            if seen["next"]["distrusted_by"][0]["member"] == "2" {
                Ok(())
            } else {
                Err(seen.to_string())
            }
        })
    });
    brokers[1].signal("TERM");
    brokers[1].wait();
    brokers[1] = secret.start(1);
    brokers[1]
        .process
        .wait_for_stderr("code=CertificateOutdated");
    secret.replace(&[2], &new, ChainFile::WithCa);
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
}

/// Broker 2 never gets the new files, so the operator finishes the rollout without it.
#[test]
fn reload_with_no_overlap_flag_distrusts_old_ca() {
    let old = TestCa::new("old");
    let new = TestCa::new("new");
    let fixture = BrokerFixture::new(3);
    let secret = MountedSecret { fixture: &fixture };
    secret.replace(&[0, 1, 2], &old, ChainFile::WithCa);
    let brokers = secret.start_cluster();
    secret.replace(&[0, 1], &new, ChainFile::WithCa);
    let with_straggler = alive([0, 1, 2]);
    for broker in &brokers[..2] {
        wait_until("the node waits for the straggler", TIMEOUT, || {
            let seen = broker.get("/certificates")?;
            if seen["next"]["distrusted_by"][0]["member"] == "2" {
                Ok(())
            } else {
                Err(seen.to_string())
            }
        });
        wait_for_view(&[broker], &with_straggler);
    }
    // Both the log and the command tell the operator how to expel it.
    let hint = "run `phalanx certs reload --no-overlap`";
    brokers[0].process.wait_for_stderr(hint);
    wait_until("the command warns", TIMEOUT, || {
        let admin = format!(":{}", fixture.admin_port(0));
        let reload = phalanx(&[])
            .args(["certs", "reload", "--admin", &admin])
            .output();
        let warnings = String::from_utf8(reload.unwrap().stderr).unwrap();
        warnings.contains(hint).then_some(()).ok_or(warnings)
    });
    for id in 0..2 {
        let admin = fixture.admin_url(id);
        let reload = phalanx(&[])
            .args(["certs", "reload", "--no-overlap", "--admin", &admin])
            .output()
            .unwrap();
        assert!(reload.status.success(), "{reload:?}");
    }
    let others: Vec<_> = brokers[..2].iter().collect();
    wait_for_view(&others, &all_but(0..3, 2, "dead"));
}
