//! Commands, endpoints and library calls that involve every member of a running cluster.

use anyhow::{Result, ensure};
use phalanx::options::SwimConfig;
use phalanx::{Node, Request, testing};

use crate::large_view::{get, serve};
use crate::meter::Meter;

pub(crate) async fn measure(meter: &mut Meter, scale: usize) -> Result<()> {
    let size = 2 * scale;
    let args = format!("local --check --nodes {size}");
    meter.command("local --check: nodes", size, &args).await?;

    // Leave out the first node, since most of the work is per peer.
    let size = 3 * scale;
    let mut nodes: Vec<Node> = Vec::new();
    for id in 0..=size {
        // The default timers add less background work than the test cluster's.
        let builder = testing::node(id).configure(|it| it.membership = SwimConfig::lan());
        let contacts = nodes.first().map(Node::addr);
        nodes.push(builder.contact_points(contacts).start().await?);
    }
    testing::wait_converged(&nodes).await;
    let echo = |node: &Node| node.messenger().handle("echo", async |_: Request| "");
    let _handlers: Vec<_> = nodes.iter().map(echo).collect();
    let (messenger, peers) = (nodes[0].messenger(), || nodes[1..].iter().map(Node::id));

    let request_all = async || {
        let replies = messenger.request_all(peers(), "echo", "").await;
        ensure!(
            replies.iter().all(|(_, reply)| reply.is_ok()),
            "{replies:?}"
        );
        Ok(())
    };
    // Open the connections first.
    request_all().await?;
    meter
        .call("Messenger::request_all: running nodes", size, request_all)
        .await?;
    let broadcast = async || Ok(messenger.broadcast(peers(), "echo", "").join_all().await);
    meter
        .call("Messenger::broadcast: running nodes", size, broadcast)
        .await?;

    let (admin, _server) = serve(&nodes[0]).await?;
    let connections = async || get(admin, "/connections").await;
    meter
        .call("GET /connections: running nodes", size, connections)
        .await?;
    // The nodes do most of the work of `phalanx doctor`, so measure them instead of the command.
    let doctor = async || get(admin, "/doctor").await;
    meter
        .call("GET /doctor: running nodes", size, doctor)
        .await?;
    for node in nodes {
        node.abort().await;
    }
    Ok(())
}
