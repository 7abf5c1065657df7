//! Nodes that try to join the cluster and should be refused.
//!
//! They run inside this process, where the refusal is available as a value instead of a log line.

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::time::timeout;

use super::progress::STALL_TIMEOUT;
use crate::term::output::one_line;
use phalanx_common::RefusalCode;
use phalanx_node::{Node, NodeConfig, StopReason, wall_clock};
use phalanx_trust::Credentials;
use phalanx_trust::issue::{Ca, CaRequest, IssueError, NodeCertRequest, NodeKey};

const MEMBER_ID: &str = "outsider";

/// How a node differs from the cluster's members.
#[derive(Clone, Copy)]
pub(super) enum Outsider<'a> {
    /// This node also trusts `cluster_chain`. Otherwise it would refuse the cluster first, which
    /// says nothing about the cluster's truststore.
    OtherCa {
        cluster_chain: &'a Path,
    },
    WithTls,
    WithoutTls,
}

impl Outsider<'_> {
    /// Tries to join through `contact` and describes the outcome, which is an error unless the
    /// contact refused this node for the right reason.
    pub(super) async fn expect_refusal(
        self,
        contact: SocketAddr,
        cluster: &NodeConfig,
    ) -> Result<String, String> {
        let (who, expected) = match self {
            Self::OtherCa { .. } => ("a node from another CA", RefusalCode::UnknownIssuer),
            Self::WithTls => ("a node with TLS", RefusalCode::SecurityMismatch),
            Self::WithoutTls => ("a node without TLS", RefusalCode::SecurityMismatch),
        };
        match timeout(STALL_TIMEOUT, self.join(contact, cluster)).await {
            Ok(Ok(Some(StopReason::Refused(refusal))))
                if !refusal.by_us && refusal.code == expected =>
            {
                Ok(format!("{who} was refused ({expected})"))
            }
            Ok(Ok(Some(reason))) => Err(format!(
                "{who} stopped for the wrong reason: {}",
                reason.summary()
            )),
            Ok(Ok(None)) => Err(format!("{who} was admitted")),
            Ok(Err(error)) => Err(format!("{who} could not start: {}", one_line(&*error))),
            Err(_) => Err(format!("{who} was not refused within {STALL_TIMEOUT:?}")),
        }
    }

    /// Starts the node and returns why it stopped, or `None` if it joined.
    async fn join(
        self,
        contact: SocketAddr,
        cluster: &NodeConfig,
    ) -> Result<Option<StopReason>, Box<dyn Error>> {
        let builder = Node::builder()
            .member_id(MEMBER_ID)
            .bind("127.0.0.1:0")
            .contact_point(contact)
            .ready_members(2)
            .cluster_name(&cluster.cluster_name)
            .configure(|config| {
                config.cluster_id.clone_from(&cluster.cluster_id);
                config.token.clone_from(&cluster.token);
                config.udp = cluster.udp;
            });
        let builder = match self {
            Self::OtherCa { cluster_chain } => builder
                .credentials(foreign_credentials()?)
                .configure(|config| {
                    config.tls.trusted_certificates = Some(cluster_chain.to_owned());
                    config.tls.client_auth = cluster.tls.client_auth;
                }),
            Self::WithTls => builder.credentials(foreign_credentials()?),
            Self::WithoutTls => builder,
        };
        let node = builder.start().await?;
        if node.ready().await.is_ok() {
            return Ok(None);
        }
        Ok(Some(node.stopped().await))
    }
}

/// Issues a certificate from a new CA whose name differs from the development CA's.
fn foreign_credentials() -> Result<Credentials, IssueError> {
    let now = wall_clock();
    let ca = CaRequest {
        common_name: "Another CA".to_owned(),
        organization: None,
        lifetime: Duration::from_secs(86_400),
    };
    let request = NodeCertRequest {
        common_name: MEMBER_ID.to_owned(),
        lifetime: ca.lifetime,
        ..NodeCertRequest::default()
    };
    let issued = Ca::create(&ca, now)?.issue(&request, NodeKey::New, now)?;
    let key = issued.key_pem.expect("the CA generated the key");
    Ok(Credentials::pem(issued.chain_pem, key.as_str()))
}

#[cfg(test)]
mod tests {
    use phalanx_node::NodeBuilder;
    use phalanx_trust::{DevCertificates, write_shared};

    use super::*;

    async fn failure(outsider: Outsider<'_>, contact: NodeBuilder) -> String {
        let config = contact.member_id(0).bind("127.0.0.1:0").config().unwrap();
        let contact = NodeBuilder::from(config.clone()).start().await.unwrap();
        let addr = contact.local().record().addr;
        outsider.expect_refusal(addr, &config).await.unwrap_err()
    }

    #[tokio::test]
    async fn admitted_outsider_fails_the_check() {
        let text = failure(Outsider::WithoutTls, Node::builder()).await;
        assert_eq!(text, "a node without TLS was admitted");
    }

    #[tokio::test]
    async fn unrelated_refusal_fails_the_truststore_check() {
        let directory = tempfile::tempdir().unwrap();
        let ca = DevCertificates::new(wall_clock()).unwrap();
        let lifetime = Duration::from_secs(86_400);
        let files = write_shared(directory.path(), "unrelated", lifetime, wall_clock()).unwrap();
        let cluster_chain = &files.certificate_chain;
        let distrusted = Node::builder().credentials(ca.credentials("node0").unwrap());
        for (contact, expected) in [
            (Node::builder(), "SecurityMismatch"),
            (distrusted, "UnknownIssuer"),
        ] {
            let text = failure(Outsider::OtherCa { cluster_chain }, contact).await;
            assert!(text.contains(expected), "{text}");
        }
    }
}
