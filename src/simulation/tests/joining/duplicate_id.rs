//! Tests that a node refused as a duplicate founds no rival cluster, yet keeps no other node out.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use super::{addrs, is_whole, sees};
use crate::tests::{TestResult, secs};
use crate::{CertValidity, CertificateAuthority, NodeCertificate, Testbed, for_each_seed};
use phalanx_common::RefusalCode;
use phalanx_node::{AdminHandle, Node, NodeBuilder, ProblemCode};
use phalanx_test_support::seeds;
use phalanx_trust::Credentials;

/// The original hosts of brokers 0 to 2. Host 4 replaces host 3.
const CONTACTS: &[u8] = &[1, 2, 3];
/// Long enough for a node to retry its contact points at the maximum backoff.
const RETRY_TIME: Duration = secs(30);

/// With TLS, every process starts with a new key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Security {
    Plaintext,
    UnboundIds,
    BoundIds,
}

struct Site {
    network: Testbed,
    security: Security,
    authority: Mutex<CertificateAuthority>,
    validity: CertValidity,
}

fn in_each_mode(test: impl AsyncFn(Site) -> TestResult) {
    use Security::{BoundIds, Plaintext, UnboundIds};
    for security in [Plaintext, UnboundIds, BoundIds] {
        println!("{security:?}");
        for_each_seed(seeds(1..=10), async |network| {
            test(Site::new(network, security)).await
        });
    }
}

impl Site {
    fn new(network: Testbed, security: Security) -> Self {
        for host in 1..=5 {
            drop(network.node(host));
        }
        let run = network.transcript();
        let validity = CertValidity::lasting(run.start() - secs(3_600), secs(365 * 86_400));
        Self {
            authority: CertificateAuthority::new(run.seed(), "site", validity).into(),
            network,
            security,
            validity,
        }
    }

    fn broker(&self, host: u8, id: u8, contacts: &[u8]) -> NodeBuilder {
        let name = format!("node-{id}");
        let NodeCertificate { chain, key } =
            self.authority.lock().issue(&name, self.validity, &[&name]);
        let builder = self.network.node(host).configure(|config| {
            config.contact_points.clear();
            config.credentials = (self.security != Security::Plaintext)
                .then(|| Credentials::pem(chain, key.as_str()));
            if self.security == Security::BoundIds {
                config.tls.peer_identity.dns = vec!["node-{memberId}".to_owned()];
            }
        });
        builder
            .member_id(id.to_string())
            .contact_points(addrs(contacts))
    }

    /// Starts three brokers, and then broker 2's old host. Its network comes up late, so it keeps
    /// running after being refused.
    async fn cluster_and_duplicate(&self) -> TestResult<([Node; 3], Node)> {
        let brokers = [
            self.broker(1, 0, CONTACTS).start().await?,
            self.broker(2, 1, CONTACTS).start().await?,
            self.broker(4, 2, CONTACTS).start().await?,
        ];
        self.expect_cluster(&brokers).await;
        let outage = self.network.partition(&[&[3], &[1, 2, 4]]);
        let duplicate = self.broker(3, 2, CONTACTS).start().await?;
        sleep(RETRY_TIME).await;
        self.network.remove_rule(outage);
        sleep(RETRY_TIME).await;
        assert!(reports_id_in_use(&duplicate));
        Ok((brokers, duplicate))
    }

    async fn expect_cluster(&self, nodes: &[Node]) {
        let deadline = self.network.elapsed() + RETRY_TIME;
        while !is_whole(nodes) {
            assert!(self.network.elapsed() < deadline, "the nodes should meet");
            sleep(secs(1)).await;
        }
    }
}

fn reports_id_in_use(node: &Node) -> bool {
    let problems = node.diagnosis().problems;
    problems.iter().any(|it| {
        it.code == ProblemCode::NodeRefused && it.refusal == Some(RefusalCode::MemberIdInUse)
    })
}

/// Checks that `node` and the duplicate keep trying for a minute, but only every few seconds.
async fn expect_postponed(node: &Node, duplicate: &Node) {
    sleep(secs(60)).await;
    assert!(!sees(node, duplicate) && !sees(duplicate, node));
    assert!(reports_id_in_use(duplicate) && !duplicate.is_ready());
    let refusals = AdminHandle::new(node).snapshot().refusals;
    let busy = refusals.iter().find(|it| it.code == RefusalCode::Busy);
    let attempts = busy.map_or(0, |it| it.count);
    assert!((4..=15).contains(&attempts), "{attempts} attempts");
}

#[test]
fn duplicate_postpones_joiners() {
    in_each_mode(async |site| {
        let (brokers, duplicate) = site.cluster_and_duplicate().await?;
        let joiner = site.broker(5, 3, &[3]).start().await?;
        expect_postponed(&joiner, &duplicate).await;

        let problems = joiner.diagnosis().problems;
        assert_eq!(problems[0].code, ProblemCode::NotReady);
        let remedy = &problems[0].remedy;
        assert!(remedy.contains("`phalanx status` on"), "{remedy}");
        for broker in &brokers {
            assert_eq!(broker.diagnosis().problems, []);
        }
        Ok(())
    });
}

#[test]
fn duplicate_does_not_join_starting_broker() {
    in_each_mode(async |site| {
        let (mut brokers, duplicate) = site.cluster_and_duplicate().await?;
        brokers[0].leave(secs(2)).await;
        let outage = site.network.partition(&[&[1, 3], &[2, 3, 4]]);
        brokers[0] = site.broker(1, 0, &[2]).start().await?;
        expect_postponed(&brokers[0], &duplicate).await;
        site.network.remove_rule(outage);
        site.expect_cluster(&brokers).await;
        Ok(())
    });
}

#[test]
fn restarted_broker_returns_despite_duplicate() {
    in_each_mode(async |site| {
        let (mut brokers, _duplicate) = site.cluster_and_duplicate().await?;
        for is_graceful in [true, false].repeat(3) {
            if is_graceful {
                brokers[0].leave(secs(2)).await;
            } else {
                brokers[0].abort().await;
            }
            brokers[0] = site.broker(1, 0, CONTACTS).start().await?;
            site.expect_cluster(&brokers).await;
        }
        Ok(())
    });
}

#[test]
fn duplicate_takes_over_once_rival_is_gone() {
    in_each_mode(async |site| {
        let (brokers, duplicate) = site.cluster_and_duplicate().await?;
        for broker in &brokers {
            broker.abort().await;
        }
        let restarted = site.broker(1, 0, CONTACTS).start().await?;
        site.expect_cluster(&[restarted, duplicate]).await;
        Ok(())
    });
}

#[test]
fn twin_seeds_do_not_block_cold_start() {
    in_each_mode(async |site| {
        let twins = [
            site.broker(1, 0, CONTACTS).start().await?,
            site.broker(3, 0, CONTACTS).start().await?,
        ];
        sleep(RETRY_TIME).await;
        assert!(twins.iter().all(reports_id_in_use));
        let last = site.broker(2, 1, CONTACTS).start().await?;
        sleep(RETRY_TIME).await;
        assert!(twins.into_iter().any(|it| is_whole(&[it, last.clone()])));
        Ok(())
    });
}

/// The outsider lacks the token, but can claim broker 0's id to refuse it during the handshake.
#[test]
fn outsider_does_not_block_cold_start() {
    in_each_mode(async |site| {
        let _outsider = site.broker(3, 0, &[]).start().await?;
        let broker = |host, id| site.broker(host, id, CONTACTS).token("8d6bff1b2c0e4a7f93");
        let first = broker(1, 0).start().await?;
        sleep(RETRY_TIME).await;
        assert!(reports_id_in_use(&first));
        let second = broker(2, 1).start().await?;
        site.expect_cluster(&[first, second]).await;
        Ok(())
    });
}

/// Host 5 is a stale contact point, and now belongs to an older cluster that uses the same ids.
#[test]
fn other_cluster_does_not_block_rejoin() {
    in_each_mode(async |site| {
        let older = [
            site.broker(3, 0, &[]).start().await?,
            site.broker(4, 1, &[3]).start().await?,
            site.broker(5, 2, &[3]).start().await?,
        ];
        site.expect_cluster(&older).await;
        sleep(RETRY_TIME).await;
        let broker = |host, id| site.broker(host, id, &[1, 2, 5]);
        let outage = site.network.partition(&[&[1, 2], &[3, 4, 5]]);
        let mut ours = [broker(1, 0).start().await?, broker(2, 1).start().await?];
        site.expect_cluster(&ours).await;
        site.network.remove_rule(outage);

        ours[1].leave(secs(2)).await;
        sleep(RETRY_TIME).await;
        assert!(reports_id_in_use(&ours[0]));
        ours[1] = broker(2, 1).start().await?;
        site.expect_cluster(&ours).await;
        assert!(is_whole(&older));
        Ok(())
    });
}
