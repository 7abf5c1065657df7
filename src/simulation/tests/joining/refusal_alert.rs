//! Tests that routine operations, such as health checks and rolling restarts, don't trigger the
//! `PhalanxRefusals` alert.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;

use crate::for_each_seed;
use crate::tests::secs;
use phalanx_node::runtime::traits::NodeRuntime;
use phalanx_node::{AdminHandle, DEFAULT_PORT, Node, NodeBuilder};
use phalanx_test_support::{read_between, seeds};

/// Returns the refusal codes that the alert ignores.
fn ignored_codes() -> BTreeSet<String> {
    let alerts = "docs/deploy/prometheus/alerts.yml";
    let codes = read_between(alerts, "phalanx_refusals_total{code!~\"", "\"");
    codes.split('|').map(str::to_owned).collect()
}

#[test]
fn health_checks_are_not_refusals() {
    for has_tls in [true, false] {
        for_each_seed(1..=1, async |network| {
            let mut config = network.node("n1").config()?;
            config.credentials.take_if(|_| !has_tls);
            let node = NodeBuilder::from(config).start().await?;
            let (checker, _) = network.sockets("checker");
            let connect = || checker.connect(node.addr(), Ipv4Addr::UNSPECIFIED.into());
            drop(connect().await?);
            for request in ["", "GET / HTTP/1.1\r\n\r\n", "PRI * HTTP/2.0\r\n\r\n"] {
                let mut stream = connect().await?;
                stream.write_all(request.as_bytes()).await?;
                // The node closes the connection, possibly with a reset.
                assert_eq!(stream.read(&mut [0]).await.unwrap_or(0), 0);
            }
            sleep(secs(1)).await;
            assert_eq!(AdminHandle::new(&node).snapshot().refusals, []);
            Ok(())
        });
    }
}

#[test]
fn rolling_restart_causes_only_ignored_refusals() {
    let ignored = ignored_codes();
    let ids: Vec<_> = (1..=10).map(|number| format!("n{number}")).collect();
    for_each_seed(seeds(1..=10), async |network| {
        let has_tls = network.random(2) == 0;
        for id in &ids {
            drop(network.node(id));
        }
        let start = async |id: &str| {
            let mut config = network.node(id).config().unwrap();
            config.credentials.take_if(|_| !has_tls);
            let contacts = ids.iter().map(|id| format!("{id}:{DEFAULT_PORT}").parse());
            config.contact_points = contacts.collect::<Result<_, _>>().unwrap();
            let node = NodeBuilder::from(config).start().await.unwrap();
            node.ready().await.unwrap();
            node
        };
        let assert_no_alert = |node: &Node| {
            for refusal in AdminHandle::new(node).snapshot().refusals {
                assert!(
                    ignored.contains(refusal.code.as_str()),
                    "the alert should ignore {refusal:?}"
                );
            }
        };
        let mut nodes = Vec::new();
        for id in &ids {
            nodes.push(start(id).await);
        }
        for (id, node) in ids.iter().zip(&mut nodes) {
            node.leave(secs(5)).await;
            assert_no_alert(node);
            sleep(Duration::from_millis(network.random(1_000))).await;
            *node = start(id).await;
        }
        sleep(secs(20)).await;
        nodes.iter().for_each(assert_no_alert);
        Ok(())
    });
}
