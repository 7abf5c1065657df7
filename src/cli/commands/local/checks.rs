//! The checks that `--check` runs once the cluster has formed.
//!
//! The settings decide which checks apply and what to expect, but a check only passes on what the
//! running nodes report or do.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::process;
use std::time::Duration;

use hyper::{Method, Uri};
use tokio::time::{Instant, sleep, timeout};

use super::outsider::Outsider;
use super::plan::{LocalClusterPlan, LocalNodePlan};
use super::progress::STALL_TIMEOUT;
use super::view_poller::poll_delay;
use crate::client;
use crate::term::output::OutputFormat;
use phalanx_admin::{ConnectionView, MetadataView};
use phalanx_node::NodeConfig;

/// With longer probe or gossip intervals, a healthy cluster might appear to have stalled.
const INTERVAL_MAX: Duration = Duration::from_secs(2);
/// The metadata key that the replication check sets.
const KEY: &str = "local-check";

/// One observation, or the reason it fell short.
type Observed<T> = Result<T, Box<dyn Error>>;

/// A property of the design that can be observed on a running cluster.
pub(super) enum Check {
    Tcp { tls: bool },
    Gossip { tls: bool },
    Replication { value: String },
    Truststore { cluster_chain: PathBuf },
    AllOrNothing { tls: bool },
}

/// The node on which a check failed, and what happened.
pub(super) struct CheckFailure<'a> {
    pub(super) node: &'a LocalNodePlan,
    pub(super) cause: String,
}

impl Check {
    /// Returns the checks that the cluster's size and settings allow.
    pub(super) fn applicable(plan: &LocalClusterPlan, config: &NodeConfig) -> Vec<Self> {
        let tls = config.credentials.is_some();
        let has_peers = plan.nodes.len() > 1;
        let gossips_promptly = has_peers
            && config.membership.gossip_interval <= INTERVAL_MAX
            && config.membership.effective_probe_interval() <= INTERVAL_MAX;
        let value = process::id().to_string();
        let has_room = config.metadata.clone().insert(KEY, value.as_str()).is_ok();
        let chain = plan.nodes[0].generated_chain();
        let checks = [
            has_peers.then_some(Self::Tcp { tls }),
            (gossips_promptly && config.udp).then_some(Self::Gossip { tls }),
            (gossips_promptly && has_room).then_some(Self::Replication { value }),
            chain.map(|cluster_chain| Self::Truststore { cluster_chain }),
            Some(Self::AllOrNothing { tls }),
        ];
        checks.into_iter().flatten().collect()
    }

    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Tcp { tls: true } => "encrypted TCP",
            Self::Tcp { tls: false } => "plaintext TCP",
            Self::Gossip { .. } => "UDP gossip",
            Self::Replication { .. } => "replication",
            Self::Truststore { .. } => "truststore",
            Self::AllOrNothing { .. } => "all or nothing",
        }
    }

    /// Runs the check and describes what it observed.
    pub(super) async fn run<'a>(
        &self,
        nodes: &'a [LocalNodePlan],
        config: &NodeConfig,
    ) -> Result<String, CheckFailure<'a>> {
        let outsider = match self {
            Self::Tcp { tls } => return check_tcp(nodes, *tls).await,
            Self::Gossip { tls } => return check_gossip(nodes, *tls).await,
            Self::Replication { value } => return check_replication(nodes, value).await,
            Self::Truststore { cluster_chain } => Outsider::OtherCa { cluster_chain },
            Self::AllOrNothing { tls: true } => Outsider::WithoutTls,
            Self::AllOrNothing { tls: false } => Outsider::WithTls,
        };
        let node = &nodes[0];
        let refused = outsider.expect_refusal(node.addr, config).await;
        refused.map_err(|cause| CheckFailure { node, cause })
    }
}

async fn check_tcp(nodes: &[LocalNodePlan], tls: bool) -> Result<String, CheckFailure<'_>> {
    let sessions = poll_each(nodes, async |admin| {
        tls_sessions(client::get(admin, "/connections").await?, tls)
    });
    let sessions: BTreeSet<_> = sessions.await?.into_iter().flatten().collect();
    if sessions.is_empty() {
        return Ok("traffic is not encrypted; pass --tls to encrypt it".to_owned());
    }
    let sessions = Vec::from_iter(sessions).join(" or ");
    Ok(format!("every connection uses {sessions}"))
}

async fn check_gossip(nodes: &[LocalNodePlan], tls: bool) -> Result<String, CheckFailure<'_>> {
    poll_each(nodes, async |admin| {
        expect_datagrams(&client::get_text(admin, "/metrics").await?)
    })
    .await?;
    // A node with TLS only counts a datagram after verifying its MAC.
    let kind = if tls { "authenticated" } else { "plain" };
    Ok(format!("every node has received {kind} datagrams"))
}

async fn check_replication<'a>(
    nodes: &'a [LocalNodePlan],
    value: &str,
) -> Result<String, CheckFailure<'a>> {
    let (writer, readers) = nodes.split_at(1);
    let path = format!("/metadata/{KEY}");
    let start = Instant::now();
    poll_each(writer, async |admin| -> Observed<MetadataView> {
        let body = value.to_owned().into();
        Ok(client::request(admin, Method::PUT, &path, body, OutputFormat::Human).await?)
    })
    .await?;
    poll_each(readers, async |admin| {
        let metadata: Vec<_> = client::get(admin, "/metadata?member=0").await?;
        expect_value(&metadata, value)
    })
    .await?;
    let took = start.elapsed().as_secs_f64();
    Ok(format!(
        "a value set on node 0 reached every node in {took:.2} s"
    ))
}

/// Polls one node after another until `observe` succeeds, allowing [`STALL_TIMEOUT`] for each.
async fn poll_each<T>(
    nodes: &[LocalNodePlan],
    observe: impl AsyncFn(&Uri) -> Observed<T>,
) -> Result<Vec<T>, CheckFailure<'_>> {
    let mut observations = Vec::new();
    for node in nodes {
        let admin = node.admin_url();
        let mut latest = String::new();
        let polling = async {
            loop {
                let polled_at = Instant::now();
                match observe(&admin).await {
                    Ok(observation) => return observation,
                    Err(error) => latest = error.to_string(),
                }
                sleep(poll_delay(polled_at)).await;
            }
        };
        let Ok(observation) = timeout(STALL_TIMEOUT, polling).await else {
            let cause = format!("{latest} (gave up after {STALL_TIMEOUT:?})");
            return Err(CheckFailure { node, cause });
        };
        observations.push(observation);
    }
    Ok(observations)
}

/// Describes a node's TLS sessions, provided it has connections and all are in the expected mode.
fn tls_sessions(connections: Vec<ConnectionView>, tls: bool) -> Observed<Vec<String>> {
    if connections.is_empty() {
        return Err("no connections are open".into());
    }
    if let Some(wrong) = connections.iter().find(|it| it.tls.is_some() != tls) {
        let mode = if tls { "plaintext" } else { "TLS" };
        return Err(format!("a connection to node {} uses {mode}", wrong.member).into());
    }
    let sessions = connections.into_iter().filter_map(|it| it.tls);
    Ok(sessions
        .map(|it| format!("{} ({})", it.version, it.key_exchange))
        .collect())
}

fn expect_datagrams(metrics: &str) -> Observed<()> {
    let received: f64 = metrics
        .lines()
        .filter(|line| line.starts_with("phalanx_datagrams_received_total"))
        .filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok())
        .sum();
    if received > 0.0 {
        Ok(())
    } else {
        Err("no datagrams arrived; check that your firewall allows UDP on 127.0.0.1".into())
    }
}

fn expect_value(metadata: &[MetadataView], expected: &str) -> Observed<()> {
    let writer = metadata.iter().find(|view| view.member == "0");
    match writer.and_then(|view| view.values.get(KEY)) {
        Some(value) if value == expected => Ok(()),
        _ => Err("the value set on node 0 did not arrive".into()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn connection(tls: bool) -> ConnectionView {
        let session = json!({
            "version": "TLS 1.3", "cipher_suite": "", "key_exchange": "X25519",
            "post_quantum": false,
        });
        let connection = json!({
            "member": "1", "peer": "127.0.0.1:1", "dialed": true, "transport": "tcp",
            "has_messages": false, "tls": tls.then_some(session),
        });
        from_value(connection).unwrap()
    }

    #[test]
    fn tcp_check_rejects_missing_or_mixed_connections() {
        for tls in [true, false] {
            assert!(tls_sessions(Vec::new(), tls).is_err());
            assert!(tls_sessions(vec![connection(tls), connection(!tls)], tls).is_err());
        }
        let sessions = tls_sessions(vec![connection(true)], true).unwrap();
        assert_eq!(sessions, ["TLS 1.3 (X25519)"]);
    }

    #[test]
    fn gossip_check_requires_a_received_datagram() {
        let metrics = "phalanx_datagrams_sent_total{kind=\"ping\"} 7\n\
                       phalanx_datagrams_received_total{kind=\"ack\"} 0\n";
        assert!(expect_datagrams("").is_err());
        assert!(expect_datagrams(metrics).is_err());
        assert!(expect_datagrams(&metrics.replace('0', "1")).is_ok());
    }

    #[test]
    fn replication_check_requires_the_writers_value() {
        let view = |member: &str, value: &str| MetadataView {
            member: member.to_owned(),
            version: 1,
            values: [(KEY.to_owned(), value.to_owned())].into(),
            binary: [].into(),
        };
        assert!(expect_value(&[], "new").is_err());
        assert!(expect_value(&[view("1", "new"), view("0", "old")], "new").is_err());
        assert!(expect_value(&[view("0", "new")], "new").is_ok());
    }
}
