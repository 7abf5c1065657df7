//! Tests that a member stays locked out once a running node stops trusting it.

use std::assert_matches;
use std::error::Error;
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use phalanx::errors::ReloadError;
use phalanx::options::SwimConfig;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::{Credentials, Event, Node, StreamItem};
use phalanx_common::Timestamp;
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_node::{AdminHandle, ProblemCode};
use phalanx_test_support::{TestCa, TestCertificate, seeds};
use phalanx_trust::{CertificateInfo, certificates_from_pem};
use rcgen::{CertificateParams, date_time_ymd};
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::support::{NodeFixture, node_tests, with_timeout};

node_tests!(Simulated, [tls]: revoked_member_does_not_block_readiness);

/// Certificate lifetimes.
const SHORT: Duration = Duration::from_secs(20);
const LONG: Duration = Duration::from_secs(86_400);

/// Long enough for a node to notice that its files have changed.
const FILE_POLLS: Duration = Duration::from_secs(30);

type TestResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

async fn revoked_member_does_not_block_readiness(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=3).await;
    let [chain, _] = fixture.files("2");
    let list = chain.with_file_name("revoked");
    fs::write(&list, key_hash(&fs::read_to_string(chain).unwrap())).unwrap();
    fixture.issue("4");
    let builder = fixture.builder("4").contact_point(nodes[0].addr());
    let builder = builder.configure(|config| config.tls.revoked_certificates = Some(list));
    let four = builder.start().await.unwrap();
    with_timeout(four.ready()).await.unwrap();
    let live = four.live();
    assert!(live.iter().map(|it| it.id().as_str()).eq(["1", "3", "4"]));
}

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
fn member_returns_only_when_commented_out() {
    for_each_seed(seeds([1]), async |network| {
        let pair = TwoCaPair::start(&network, [LONG, LONG]).await?;
        let entry = key_hash(&pair.certificate.leaf);
        fs::write(pair.path("revoked"), &entry)?;
        pair.node.reload_tls().await?;

        fs::write(pair.path("revoked"), "")?;
        sleep(FILE_POLLS).await;
        assert!(has_failed_reload(&pair.node));
        pair.assert_locked_out().await;

        fs::write(pair.path("revoked"), format!("# {entry}"))?;
        sleep(FILE_POLLS).await;
        assert!(!has_failed_reload(&pair.node));
        with_timeout(pair.node.wait_until(|live| live.len() == 2)).await?;
        Ok(())
    });
}

#[test]
fn revocation_survives_a_change_of_file() {
    for_each_seed(seeds([1]), async |network| {
        let pair = TwoCaPair::start(&network, [LONG, LONG]).await?;
        fs::write(pair.path("revoked"), key_hash(&pair.certificate.leaf))?;
        fs::write(pair.path("empty"), "# none")?;
        for file in [Some(pair.path("empty")), None] {
            let edit = |tls: &mut phalanx::TlsConfig| tls.revoked_certificates = file;
            pair.node.reload_tls_with(edit).await?;
            pair.assert_locked_out().await;
            assert!(has_failed_reload(&pair.node));
        }
        Ok(())
    });
}

#[test]
fn revocation_applies_beside_half_renewed_key() {
    for is_requested in [false, true] {
        for_each_seed(seeds([1]), async |network| {
            let pair = TwoCaPair::start(&network, [LONG, LONG]).await?;
            fs::write(pair.path("1.key"), TestCertificate::self_signed(b"new").key)?;
            fs::write(pair.path("revoked"), key_hash(&pair.certificate.leaf))?;
            if is_requested {
                let result = pair.node.reload_tls().await;
                assert_matches!(result, Err(ReloadError::Load(_)));
            } else {
                sleep(FILE_POLLS).await;
            }
            pair.assert_locked_out().await;
            Ok(())
        });
    }
}

#[test]
fn certificates_reload_beside_missing_revocation_file() {
    for_each_seed(seeds([1]), async |network| {
        let pair = TwoCaPair::start(&network, [LONG, LONG]).await?;
        fs::remove_file(pair.path("revoked"))?;
        let params = CertificateParams::new(["node-1".to_owned()])?;
        let renewed = TestCa::new("1").issue_for_key(&params, b"renewed");
        fs::write(pair.path("1.pem"), &renewed.chain)?;
        fs::write(pair.path("1.key"), &renewed.key)?;
        let expiry = || {
            AdminHandle::new(&pair.node)
                .snapshot()
                .certificates
                .unwrap()
                .not_after
        };
        let before = expiry();
        let result = pair.node.reload_tls_without_overlap().await;
        assert_matches!(result, Err(ReloadError::Revocations(_)));
        sleep(Duration::from_secs(1)).await;
        assert!(
            expiry() > before,
            "the node should present the new certificate"
        );
        Ok(())
    });
}

/// Kubernetes updates a Secret by pointing a symlink at a new directory.
#[cfg(unix)]
#[test]
fn revocation_file_follows_swapped_symlink() {
    use std::os::unix::fs::symlink;

    for_each_seed(seeds([1]), async |network| {
        let pair = TwoCaPair::start(&network, [LONG, LONG]).await?;
        fs::remove_file(pair.path("revoked"))?;
        symlink("..data/revoked", pair.path("revoked"))?;
        let entry = key_hash(&pair.certificate.leaf);
        for (version, text, live) in [("a", "", 2), ("b", &entry, 1), ("c", "", 1)] {
            fs::create_dir(pair.path(version))?;
            fs::write(pair.path(version).join("revoked"), text)?;
            symlink(version, pair.path("..staged"))?;
            fs::rename(pair.path("..staged"), pair.path("..data"))?;
            sleep(FILE_POLLS).await;
            assert_eq!(pair.node.live().len(), live, "version {version}");
        }
        Ok(())
    });
}

/// A thief who has read a member's memory also holds its signing key, which a renewal keeps.
#[test]
fn restart_locks_out_stolen_signing_key() {
    for_each_seed(seeds([1]), async |network| {
        let pair = TwoCaPair::start(&network, [LONG, LONG]).await?;
        let (sender, stolen) = oneshot::channel();
        let recipient = pair.node.local().id().clone();
        let member = AdminHandle::new(&pair.member);
        member
            .tamper(move |mut member| {
                let mut body = Vec::new();
                encode_message(&GossipMessage::Gossip, &mut body);
                let datagrams = [(); 2].map(|()| member.seal_datagram(&recipient, &body));
                let _ = sender.send(datagrams);
            })
            .await;
        let [first, second] = stolen.await?;
        let host = network.node("thief").config()?;
        let thief = host
            .runtime
            .unwrap()
            .bind((host.bind_host.parse::<IpAddr>()?, 0).into())?;
        let is_accepted = async |datagram: &[u8]| -> TestResult<bool> {
            let dropped = || {
                let stats = AdminHandle::new(&pair.node)
                    .snapshot()
                    .stats
                    .membership
                    .datagrams;
                assert_eq!(stats.replayed + stats.malformed, 0);
                stats.bad_tag + stats.unknown_sender
            };
            let before = dropped();
            thief.send(pair.node.addr(), datagram)?;
            sleep(Duration::from_secs(1)).await;
            Ok(dropped() == before)
        };
        let params = CertificateParams::new(["node-2".to_owned()])?;
        let rekey = |seed: &[u8]| {
            let new = TestCa::new("2").issue_for_key(&params, seed);
            let credentials = Credentials::pem(&new.chain, &new.key);
            (credentials, key_hash(&new.leaf))
        };
        let leaked = key_hash(&pair.certificate.leaf);

        // Replacing the key of the running member isn't enough.
        let (credentials, renewed) = rekey(b"renewed");
        assert!(pair.member.set_credentials(credentials).await?.is_renewed);
        sleep(Duration::from_secs(5)).await;
        fs::write(pair.path("revoked"), &leaked)?;
        pair.node.reload_tls().await?;
        assert!(is_accepted(&first).await?);

        // Stop it, revoke every key that it has used, and start it with a new one.
        pair.member.leave(Duration::from_secs(5)).await;
        fs::write(pair.path("revoked"), format!("{leaked}\n{renewed}"))?;
        pair.node.reload_tls().await?;
        let trusted = pair.path("2.trusted");
        let _restarted = network
            .node("2")
            .credentials(rekey(b"restarted").0)
            .configure(|config| config.tls.trusted_certificates = Some(trusted))
            .start()
            .await?;
        with_timeout(pair.node.wait_until(|live| live.len() == 2)).await?;
        sleep(Duration::from_secs(5)).await;
        assert!(!is_accepted(&second).await?);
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
            pair.node.reload_tls_without_overlap().await?;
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
        let node = node.start().await?;

        let certificate = issue("2", lifetimes[1])?;
        // The member must keep sending datagrams long after the node has stopped answering.
        let mut patient = SwimConfig::lan();
        patient.failure_timeout = Duration::from_secs(600);
        patient.suspicion_floor = Some(Duration::from_secs(600));
        let member = builder("2", &certificate, "1")?;
        let member = member
            .configure(|config| config.membership = patient)
            .start()
            .await?;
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
            .snapshot()
            .stats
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
                .snapshot()
                .stats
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
pub(crate) fn key_hash(pem: &str) -> String {
    let certificates = certificates_from_pem(pem.as_bytes()).unwrap();
    let info = CertificateInfo::of(&certificates[0]).unwrap();
    info.key_sha256.to_string()
}

pub(super) fn has_failed_reload(node: &Node) -> bool {
    let problems = node.diagnosis().problems;
    problems
        .iter()
        .any(|it| it.code == ProblemCode::ReloadFailed)
}
