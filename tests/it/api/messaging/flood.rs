//! Floods: an endless series of handshakes from one address, and requests of many members with one
//! key. The handshakes test the accept queue of a real socket, so they run on the real clock.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use phalanx::{MessagingConfig, Node, Request};
use phalanx_test_support::quick_or_full;
use phalanx_trust::ALPN;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::echo;
use super::fixture::{NodeFixture, id, send_request, until, wait_converged};
use crate::support::node_tests;
use phalanx_node::AdminHandle;

node_tests!(Threads, [tls]: handshake_flood_disturbs_no_connection_or_probe);
node_tests!(SimulatedOrThreads, [tls, quic]:
    members_sharing_certificate_key_share_one_memory_limit,
);

/// An address of this machine that no member has.
const ATTACKER_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// The number of concurrent connections. It is twice the number of unsecured connections that one
/// address may have.
const CONCURRENCY: usize = 32;
/// The least number of handshakes.
const HANDSHAKES: usize = 500;
/// The least number of probes that each member makes during the test.
const PROBES: u64 = 3;

/// Unauthenticated peers make a handshake and close the connection, write garbage, or send nothing.
/// Meanwhile, existing connections stay open, and heartbeats, probes and requests succeed.
async fn handshake_flood_disturbs_no_connection_or_probe(fixture: NodeFixture) {
    let options = MessagingConfig {
        heartbeat_interval: Duration::from_millis(500),
        heartbeat_timeout: Duration::from_secs(20),
        ..MessagingConfig::default()
    };
    let one = fixture.start_with("1", None, options).await;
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
                // The listener closes connections above its limit. The test expects that.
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

    // The members may have opened further connections in the meantime, for example for a sync.
    let after = links(&nodes);
    assert!(
        before.iter().all(|link| after.contains(link)),
        "{before:?} became {after:?}"
    );
    let failed = nodes.map(|node| AdminHandle::new(node).stats().membership.swim.probes_failed);
    assert_eq!(failed, [0, 0]);
}

/// Many members share a key that the receiver does not have, as during a renewal. Their requests
/// wait for busy handlers, and all succeed later.
async fn members_sharing_certificate_key_share_one_memory_limit(fixture: NodeFixture) {
    const LEN: usize = 4 << 20;
    const SUBJECTS: [&str; 2] = ["first", "second"];
    let options = MessagingConfig {
        handlers_max: std::num::NonZeroUsize::MIN,
        request_timeout: Duration::from_secs(600),
        ..MessagingConfig::default()
    };
    let receiver = fixture.start_with("receiver", None, options).await;
    fixture.issue("shared");
    let mut senders = Vec::new();
    for number in 0..quick_or_full(8, 12) {
        let builder = fixture
            .builder(&format!("sender-{number}"))
            .tls(fixture.files("shared"))
            .messaging(options)
            .contact_point(receiver.addr());
        senders.push(builder.start().await.unwrap());
    }
    wait_converged(&senders.iter().chain([&receiver]).collect::<Vec<_>>()).await;
    let payload = Bytes::from(vec![7; LEN]);
    let reply_len = quick_or_full(1, LEN);
    let (resume, resumed) = tokio::sync::watch::channel(false);
    let _handlers = SUBJECTS.map(|subject| {
        let resumed = resumed.clone();
        let payload = payload.clone();
        receiver
            .messenger()
            .handle(subject, move |request: Request| {
                let mut resumed = resumed.clone();
                let is_intact = *request.payload() == payload;
                async move {
                    resumed.wait_for(|resumed| *resumed).await.unwrap();
                    assert!(is_intact);
                    request.payload().slice(..reply_len)
                }
            })
    });
    let mut requests = JoinSet::new();
    for sender in &senders {
        for subject in SUBJECTS {
            let messenger = sender.messenger().clone();
            let payload = payload.clone();
            requests
                .spawn(async move { messenger.request(&id("receiver"), subject, payload).await });
        }
    }
    let received = || AdminHandle::new(&receiver).stats().messaging.bytes_in;
    until(|| received() >= 20 << 20).await;
    // A slow machine only weakens this check. Without a budget, 64 MiB or more arrive.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(received() < 56 << 20, "{} bytes", received());
    resume.send_replace(true);
    while let Some(reply) = requests.join_next().await {
        assert!(reply.unwrap().unwrap() == payload[..reply_len]);
    }
}

async fn connect_unauthenticated(
    number: usize,
    connector: &TlsConnector,
    target: SocketAddr,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((ATTACKER_IP, 0).into())?;
    // The connection is closed with a reset, so that its port is free at once.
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

/// Returns the peers of all connections. A new connection has another port than the one before.
fn links(nodes: &[&Node]) -> Vec<(SocketAddr, bool)> {
    let mut all: Vec<_> = nodes
        .iter()
        .flat_map(|node| node.connections())
        .map(|it| (it.peer, it.has_messages))
        .collect();
    all.sort_unstable();
    all
}

fn probes(node: &Node) -> u64 {
    AdminHandle::new(node)
        .stats()
        .membership
        .swim
        .round_trips
        .count()
}
