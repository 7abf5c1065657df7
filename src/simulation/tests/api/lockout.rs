//! Tests clusters of three voters in which node 0 switches to a certificate that its peers reject.

use std::fs;

use tempfile::NamedTempFile;
use tokio::time::sleep;

use crate::tests::{TestResult, secs};
use crate::{
    CertValidity, CertificateAuthority, FaultEffect, FaultRule, IpProtocol, NodeCertificate,
    Testbed, for_each_seed,
};
use phalanx_common::RefusalCode;
use phalanx_gossip::member::Generation;
use phalanx_node::{Node, NodeBuilder, NodeConfig, ProblemCode};
use phalanx_protocol::QuorumStatus;
use phalanx_test_support::seeds;
use phalanx_trust::{CertificateInfo, ClientAuth, Credentials, certificates_from_pem};

struct Cluster {
    network: Testbed,
    nodes: Vec<Node>,
    generations: Vec<Generation>,
    /// Each node's files from the old CA and from the new one.
    old: [NodeCertificate; 3],
    new: [NodeCertificate; 3],
    /// Another certificate for node 0 from the old CA.
    renewed: NodeCertificate,
    new_ca: String,
}

impl Cluster {
    async fn start(network: Testbed, configure: fn(&mut NodeConfig)) -> TestResult<Self> {
        let validity = CertValidity::lasting(network.transcript().start(), secs(86_400));
        let [mut old, mut new] =
            ["old", "new"].map(|it| CertificateAuthority::new(1, it, validity));
        let ids = ["0", "1", "2"];
        let mut cluster = Self {
            network,
            nodes: Vec::new(),
            generations: Vec::new(),
            old: ids.map(|id| old.issue(id, validity, &[])),
            new: ids.map(|id| new.issue(id, validity, &[])),
            renewed: old.issue("0", validity, &[]),
            new_ca: new.pem(),
        };
        for (id, files) in cluster.old.iter().enumerate() {
            let builder = cluster.network.node(id).credentials(credentials(files));
            let mut config = builder.voters(ids).config()?;
            configure(&mut config);
            let node = cluster.network.spawn(id, NodeBuilder::from(config).start());
            let node = node.await??;
            cluster.generations.push(node.local().generation());
            cluster.nodes.push(node);
        }
        sleep(secs(3)).await;
        Ok(cluster)
    }

    async fn install(&self, node: usize, files: &NodeCertificate) {
        self.nodes[node]
            .set_credentials(credentials(files))
            .await
            .unwrap();
    }

    /// Isolates node 0 until it has switched and its dials with the old certificate have timed out.
    async fn switch_during_outage(&self, files: &NodeCertificate) {
        let rule = self.network.partition(&[&[0], &[1, 2]]);
        self.install(0, files).await;
        sleep(secs(40)).await;
        self.network.remove_rule(rule);
        // Let datagrams through first, or node 0 might be refused before it has probed anyone.
        let tcp = FaultRule::everywhere(Some(IpProtocol::Tcp), FaultEffect::Cut);
        let rule = self.network.add_rule(tcp);
        sleep(secs(2)).await;
        self.network.remove_rule(rule);
        sleep(secs(20)).await;
    }

    async fn assert_minority(&self, node: usize) {
        for _ in 0..10 {
            assert_eq!(self.nodes[node].quorum(), QuorumStatus::Minority);
            sleep(secs(1)).await;
        }
    }

    #[track_caller]
    fn assert_reports(&self, node: usize, code: ProblemCode, refusal: RefusalCode) {
        let problems = self.nodes[node].diagnosis().problems;
        assert!(
            problems
                .iter()
                .any(|it| (it.code, it.refusal) == (code, Some(refusal))),
            "node {node} reported {problems:?}"
        );
    }

    async fn assert_heals(&self) {
        sleep(secs(15)).await;
        for (node, generation) in self.nodes.iter().zip(&self.generations) {
            assert_eq!(node.local().generation(), *generation);
            assert_eq!(
                (node.live().len(), node.quorum()),
                (3, QuorumStatus::Majority)
            );
            assert_eq!(node.reload_tls().await.unwrap().distrusted, [].into());
        }
    }
}

fn credentials(files: &NodeCertificate) -> Credentials {
    Credentials::pem(&files.chain, files.key.as_str())
}

fn stall_and_finish_rollout(configure: fn(&mut NodeConfig)) {
    for_each_seed(seeds(1..=10), async |network| {
        let cluster = Cluster::start(network, configure).await?;
        cluster.switch_during_outage(&cluster.new[0]).await;
        cluster.nodes[1].reload_tls().await?;
        cluster.assert_minority(0).await;
        cluster.assert_reports(0, ProblemCode::NodeRefused, RefusalCode::UnknownIssuer);
        assert_eq!(cluster.nodes[1].quorum(), QuorumStatus::Majority);

        for node in [1, 2] {
            cluster.install(node, &cluster.new[node]).await;
        }
        cluster.assert_heals().await;
        Ok(())
    });
}

#[test]
fn lockout_lasts_until_rollout_finishes() {
    stall_and_finish_rollout(|_| {});
}

#[test]
#[ignore = "takes seconds without --release"]
fn lockout_works_with_mutual_tls() {
    stall_and_finish_rollout(|config| config.tls.client_auth = ClientAuth::Required);
}

#[test]
#[ignore = "takes seconds without --release"]
fn lockout_works_without_udp() {
    stall_and_finish_rollout(|config| config.udp = false);
}

#[test]
#[ignore = "takes seconds without --release"]
fn restoring_old_files_ends_lockout() {
    for_each_seed(seeds(1..=10), async |network| {
        let cluster = Cluster::start(network, |_| {}).await?;
        cluster.switch_during_outage(&cluster.new[0]).await;
        cluster.assert_minority(0).await;
        cluster.assert_reports(1, ProblemCode::MemberDistrusted, RefusalCode::UnknownIssuer);
        cluster.install(0, &cluster.old[0]).await;
        cluster.assert_heals().await;
        Ok(())
    });
}

#[test]
#[ignore = "takes seconds without --release"]
fn switch_to_revoked_key_loses_majority() {
    for_each_seed(seeds(1..=10), async |network| {
        let cluster = Cluster::start(network, |_| {}).await?;
        let chain = certificates_from_pem(cluster.renewed.chain.as_bytes()).unwrap();
        let list = NamedTempFile::new()?;
        fs::write(
            &list,
            CertificateInfo::of(&chain[0])
                .unwrap()
                .key_sha256
                .to_string(),
        )?;
        for node in &cluster.nodes[1..] {
            let path = list.path().to_owned();
            node.reload_tls_with(|tls| tls.revoked_certificates = Some(path))
                .await?;
        }
        cluster.switch_during_outage(&cluster.renewed).await;
        cluster.assert_minority(0).await;
        cluster.assert_reports(
            1,
            ProblemCode::MemberDistrusted,
            RefusalCode::CertificateRevoked,
        );
        Ok(())
    });
}

#[test]
#[ignore = "takes seconds without --release"]
fn paused_node_locks_out_switched_peers() {
    for_each_seed(seeds(1..=10), async |network| {
        let cluster = Cluster::start(network.clone(), |_| {}).await?;
        for node in [0, 1] {
            cluster.install(node, &cluster.new[node]).await;
        }
        network.pause(2);
        sleep(secs(40)).await;
        network.resume(2);
        sleep(secs(5)).await;
        for node in &cluster.nodes[..2] {
            node.set_metadata("role", "leader").await?;
        }
        sleep(secs(15)).await;
        cluster.assert_minority(2).await;
        cluster.assert_reports(2, ProblemCode::MemberDistrusted, RefusalCode::UnknownIssuer);
        cluster.install(2, &cluster.new[2]).await;
        cluster.assert_heals().await;
        Ok(())
    });
}

/// Node 1 trusts both CAs, and relays node 0's probes to the only voter.
#[test]
#[ignore = "takes seconds without --release"]
fn relayed_acks_give_no_majority() {
    for_each_seed(seeds(1..=10), async |network| {
        let cluster =
            Cluster::start(network, |config| config.voters = vec!["2".parse().unwrap()]).await?;
        let _quorum = cluster.nodes[0].watch_quorum();
        let mut both = cluster.old[1].clone();
        both.chain += &cluster.new_ca;
        cluster.install(1, &both).await;
        cluster.switch_during_outage(&cluster.new[0]).await;
        cluster.assert_minority(0).await;
        assert_eq!(cluster.nodes[1].live().len(), 3);
        cluster.assert_reports(2, ProblemCode::MemberDistrusted, RefusalCode::UnknownIssuer);
        Ok(())
    });
}
