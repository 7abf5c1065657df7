//! Tests that a member stays locked out once a running node stops trusting it.

use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use phalanx::options::SwimConfig;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::{Credentials, Event, Node, NodeBuilder, StreamItem};
use phalanx_common::Timestamp;
use phalanx_node::AdminHandle;
use phalanx_test_support::{TestCa, TestCertificate, seeds};
use phalanx_trust::{CertificateInfo, certificates_from_pem};
use rcgen::{CertificateParams, date_time_ymd};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::support::with_timeout;

/// Certificate lifetimes.
const SHORT: Duration = Duration::from_secs(20);
const LONG: Duration = Duration::from_secs(86_400);

type TestResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

#[test]
fn revoked_members_datagrams_stay_rejected_across_reloads() {
    for_each_seed(seeds([1]), async |network| {
        let pair = TwoCaPair::start(&network, [LONG, LONG]).await?;
        // Hearing nothing back, the member keeps probing and never presents its certificate again.
        network.cut_one_way("1", "2");
        fs::write(pair.path("revoked"), key_hash(&pair.certificate.leaf))?;
        for _ in 0..3 {
            pair.node.reload_tls().await?;
            pair.assert_locked_out().await;
        }
        Ok(())
    });
}

#[test]
fn expired_member_is_expelled_when_revoked() {
    assert_expired_member_is_expelled(LONG, |pair| {
        fs::write(pair.path("revoked"), key_hash(&pair.certificate.leaf)).unwrap();
    });
}

#[test]
fn expired_member_is_expelled_when_its_ca_is_revoked() {
    assert_expired_member_is_expelled(LONG, |pair| {
        fs::write(pair.path("revoked"), key_hash(&TestCa::new("2").pem())).unwrap();
    });
}

#[test]
fn expired_member_is_expelled_when_its_ca_is_removed() {
    assert_expired_member_is_expelled(LONG, |pair| {
        fs::write(pair.path("1.trusted"), TestCa::new("1").pem()).unwrap();
    });
}

#[test]
fn expired_node_can_still_revoke() {
    assert_expired_member_is_expelled(SHORT, |pair| {
        fs::write(pair.path("revoked"), key_hash(&pair.certificate.leaf)).unwrap();
    });
}

fn assert_expired_member_is_expelled(own_lifetime: Duration, distrust: fn(&TwoCaPair)) {
    for_each_seed(seeds([1]), async |network| {
        let pair = TwoCaPair::start(&network, [own_lifetime, SHORT]).await?;
        let mut events = pair.node.events();
        with_timeout(async {
            while !matches!(
                events.next().await.unwrap(),
                StreamItem::Event(Event::CertificateExpired(_))
            ) {}
        })
        .await;
        // Reloading alone must not expel the member.
        pair.node.reload_tls().await?;
        let accepted = pair.accepted();
        sleep(Duration::from_secs(15)).await;
        assert_eq!(pair.node.live().len(), 2);
        assert!(pair.accepted() > accepted);

        distrust(&pair);
        for _ in 0..2 {
            pair.node.reload_tls().await?;
            pair.assert_locked_out().await;
        }
        Ok(())
    });
}

/// Members 1 and 2, which have separate CAs but trust each other's.
struct TwoCaPair {
    /// Member 1, which withdraws its trust.
    node: Node,
    /// Member 2.
    member: Node,
    /// Member 2's certificate.
    certificate: TestCertificate,
    directory: TempDir,
}

impl TwoCaPair {
    /// Starts both members with the given certificate lifetimes.
    async fn start(network: &Testbed, lifetimes: [Duration; 2]) -> TestResult<Self> {
        let directory = TempDir::new()?;
        let path = |name: &str| directory.path().join(name);
        fs::write(path("revoked"), "# none\n")?;
        let builder = |id: &str, certificate: &TestCertificate, other: &str| -> TestResult<_> {
            let [chain, key, trusted] =
                ["pem", "key", "trusted"].map(|it| path(&format!("{id}.{it}")));
            fs::write(&chain, &certificate.chain)?;
            fs::write(&key, &certificate.key)?;
            fs::write(&trusted, TestCa::new(other).pem())?;
            Ok(network
                .node(id)
                .credentials(Credentials::files(chain, key))
                .configure(|config| {
                    config.tls.trusted_certificates = Some(trusted);
                    config.tls.revoked_certificates = (id == "1").then(|| path("revoked"));
                }))
        };

        let config = network.node("1").config()?;
        let now = config.runtime.as_ref().unwrap().wall_clock();
        let issue = |id: &str, lifetime: Duration| -> TestResult<_> {
            let mut params = CertificateParams::new([format!("node-{id}")])?;
            params.not_after =
                date_time_ymd(1970, 1, 1) + now.saturating_since(Timestamp::ZERO) + lifetime;
            Ok(TestCa::new(id).issue_with(&params))
        };

        let node = builder("1", &issue("1", lifetimes[0])?, "2")?;
        let mut config = node.config()?;
        config.trust_overlap = Duration::ZERO;
        let node = NodeBuilder::from(config).start().await?;

        let certificate = issue("2", lifetimes[1])?;
        // The member must keep sending datagrams long after the node has stopped answering.
        let mut patient = SwimConfig::lan();
        patient.failure_timeout = Duration::from_secs(600);
        patient.suspicion_floor = Duration::from_secs(600);
        let member = builder("2", &certificate, "1")?;
        let member = member.membership(patient).start().await?;
        for node in [&node, &member] {
            with_timeout(node.wait_until(|live| live.len() == 2)).await?;
        }
        Ok(Self {
            node,
            member,
            certificate,
            directory,
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns how many datagrams the node has accepted.
    fn accepted(&self) -> u64 {
        AdminHandle::new(&self.node)
            .stats()
            .membership
            .datagrams
            .received
    }

    /// Asserts that the member is removed from the node's view and that its datagrams are dropped.
    async fn assert_locked_out(&self) {
        // After a reload, members are re-verified in the background.
        sleep(Duration::from_secs(1)).await;
        assert_eq!(self.node.live().len(), 1);
        let sent = || {
            AdminHandle::new(&self.member)
                .stats()
                .membership
                .datagrams
                .sent
        };
        let (sent_before, accepted) = (sent(), self.accepted());
        sleep(Duration::from_secs(20)).await;
        assert!(
            sent() > sent_before,
            "the locked-out member should keep sending"
        );
        assert_eq!(self.accepted(), accepted);
        assert_eq!(self.node.live().len(), 1);
    }
}

/// Returns the revocation file entry for a certificate.
pub(super) fn key_hash(pem: &str) -> String {
    let certificates = certificates_from_pem(pem.as_bytes()).unwrap();
    let info = CertificateInfo::of(&certificates[0]).unwrap();
    info.key_sha256.to_string()
}
