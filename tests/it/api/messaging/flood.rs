//! Tests that a node withstands a continuous flood of handshakes from one address.
//!
//! This exercises a real socket's accept queue, so it runs in real time.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use phalanx::{MessagingConfig, Node};
use phalanx_trust::ALPN;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::echo;
use super::fixture::{NodeFixture, send_request, until, wait_converged};
use crate::support::node_tests;
use phalanx_node::AdminHandle;

node_tests!(Threads, [tls]: handshake_flood_disturbs_no_connection_or_probe);

/// A local address that no member uses.
const ATTACKER_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// The number of concurrent connections, which is twice the per-address limit for unsecured
/// connections.
const CONCURRENCY: usize = 32;
/// The minimum number of handshakes to perform.
const HANDSHAKES: usize = 500;
/// The minimum number of probes that each member must complete during the flood.
const PROBES: u64 = 3;

/// Unauthenticated peers hang up after the handshake, write garbage or send nothing. Meanwhile,
/// existing connections must stay open, and heartbeats, probes and requests must succeed.
async fn handshake_flood_disturbs_no_connection_or_probe(fixture: NodeFixture) {
    let mut options = MessagingConfig::default();
    options.heartbeat_interval = Duration::from_millis(500);
    options.heartbeat_timeout = Duration::from_secs(20);
    let one = fixture.start_with("1", None, options.clone()).await;
    let two = fixture.start_with("2", Some(&one), options).await;
    wait_converged(&[&one, &two]).await;
    let _echo = one.messenger().handle("echo", echo);
    assert_eq!(send_request(&two, "1", "echo", "x").await.unwrap(), "x");
    let nodes = [&one, &two];
    let before = links(&nodes);
    let probed = nodes.map(probes);

    let mut flood = JoinSet::new();
    let count = Arc::new(AtomicUsize::new(0));
    for number in 0..CONCURRENCY {
        let connector = connector(&fixture);
        let target = one.addr();
        let count = Arc::clone(&count);
        flood.spawn(async move {
            loop {
                // Errors are expected, since the listener closes connections beyond its limit.
                let result = connect_unauthenticated(number, &connector, target).await;
                count.fetch_add(usize::from(result.is_ok()), Ordering::Relaxed);
                tokio::task::yield_now().await;
            }
        });
    }
    until(|| count.load(Ordering::Relaxed) >= HANDSHAKES).await;
    until(|| {
        nodes
            .into_iter()
            .zip(probed)
            .all(|(node, before)| probes(node) >= before + PROBES)
    })
    .await;
    assert_eq!(send_request(&two, "1", "echo", "y").await.unwrap(), "y");
    flood.shutdown().await;

    // The members may have opened more connections in the meantime, for example to sync.
    let after = links(&nodes);
    assert!(
        before.iter().all(|link| after.contains(link)),
        "existing connections should survive, but {before:?} became {after:?}"
    );
    let failed = nodes.map(|node| {
        AdminHandle::new(node)
            .snapshot()
            .stats
            .membership
            .swim
            .probes_failed
    });
    assert_eq!(failed, [0, 0]);
}

async fn connect_unauthenticated(
    number: usize,
    connector: &TlsConnector,
    target: SocketAddr,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((ATTACKER_IP, 0).into())?;
    // Close with a reset so that the port is freed immediately.
    socket.set_zero_linger()?;
    let mut stream = socket.connect(target).await?;
    match number % 8 {
        0 => stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await?,
        1 => tokio::time::sleep(Duration::from_millis(100)).await,
        _ => drop(
            connector
                .connect(ServerName::try_from("node-1")?, stream)
                .await?,
        ),
    }
    Ok(())
}

fn connector(fixture: &NodeFixture) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    let ca = fixture.ca_pem().unwrap();
    let ca = CertificateDer::from_pem_slice(ca.as_bytes());
    roots.add(ca.unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    TlsConnector::from(Arc::new(config))
}

/// Returns the peer address of every connection. A reconnect shows up as a different port.
fn links(nodes: &[&Node]) -> Vec<(SocketAddr, bool)> {
    let mut all: Vec<_> = nodes
        .iter()
        .flat_map(|node| AdminHandle::new(node).connections())
        .map(|it| (it.peer, it.has_messages))
        .collect();
    all.sort_unstable();
    all
}

fn probes(node: &Node) -> u64 {
    AdminHandle::new(node)
        .snapshot()
        .stats
        .membership
        .swim
        .round_trips
        .count()
}
