//! Floods: an endless series of handshakes from one address, and requests of many members with one
//! key.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use phalanx::{MessagingOptions, Node, Request};
use phalanx_trust::ALPN;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::echo;
use super::site::{Site, all_see, ask, id, until};
use phalanx_node::Operator;

/// An address of this machine that no member has.
const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// The number of concurrent connections. It is twice the number of unsecured connections that one
/// address may have.
const AT_A_TIME: usize = 32;
/// The least number of handshakes.
const HANDSHAKES: usize = 500;
/// The least number of probes that each member makes during the test.
const PROBES: u64 = 3;

/// Strangers make handshakes and close the connection, write random data, or send nothing.
/// Meanwhile, existing connections stay open, and heartbeats, probes and requests are answered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_handshakes_costs_no_link_and_no_probe() {
    let site = Site::tls();
    let options = MessagingOptions {
        heartbeat_interval: Duration::from_millis(500),
        heartbeat_timeout: Duration::from_secs(10),
        ..MessagingOptions::default()
    };
    let one = site.start_with("1", None, options).await;
    let two = site.start_with("2", Some(&one), options).await;
    all_see(&[&one, &two]).await;
    let _echo = one.messenger().handle("echo", echo);
    assert_eq!(ask(&two, "1", "echo", "x").await.unwrap(), "x");
    let nodes = [&one, &two];
    let before = links(&nodes);
    let probed = nodes.map(probes);

    let mut flood = JoinSet::new();
    let count = Arc::new(AtomicUsize::new(0));
    for number in 0..AT_A_TIME {
        let (connector, target, count) = (connector(&site), one.addr(), Arc::clone(&count));
        flood.spawn(async move {
            loop {
                // The listener closes connections above its limit. The test expects that.
                let knocked = knock(number, &connector, target).await;
                count.fetch_add(usize::from(knocked.is_ok()), Ordering::Relaxed);
                tokio::task::yield_now().await;
            }
        });
    }
    until(|| count.load(Ordering::Relaxed) >= HANDSHAKES).await;
    until(|| {
        let mut pairs = nodes.into_iter().zip(probed);
        pairs.all(|(node, before)| probes(node) >= before + PROBES)
    })
    .await;
    assert_eq!(ask(&two, "1", "echo", "y").await.unwrap(), "y");
    flood.shutdown().await;

    assert_eq!(links(&nodes), before);
    let failed = nodes.map(|node| Operator::new(node).stats().membership.swim.probes_failed);
    assert_eq!(failed, [0, 0]);
}

/// Twelve members share a key that the receiver does not have, as during a renewal. Their requests
/// wait for busy handlers, and are all answered later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_with_foreign_key_share_budget() {
    const LEN: usize = 4 << 20;
    const SUBJECTS: [&str; 2] = ["first", "second"];
    let options = MessagingOptions {
        handlers_max: std::num::NonZeroUsize::MIN,
        request_timeout: Duration::from_secs(600),
        ..MessagingOptions::default()
    };
    for site in [Site::tls(), Site::quic()] {
        let receiver = site.start_with("receiver", None, options).await;
        site.issue("shared");
        let mut senders = Vec::new();
        for number in 0..12 {
            let builder = site.builder("shared").member_id(format!("sender-{number}"));
            let builder = builder.messaging(options).contact_point(receiver.addr());
            senders.push(builder.start().await.unwrap());
        }
        all_see(&senders.iter().chain([&receiver]).collect::<Vec<_>>()).await;
        let (resume, resumed) = tokio::sync::watch::channel(false);
        let _handlers = SUBJECTS.map(|subject| {
            let resumed = resumed.clone();
            receiver
                .messenger()
                .handle(subject, move |request: Request| {
                    let mut resumed = resumed.clone();
                    async move {
                        resumed.wait_for(|resumed| *resumed).await.unwrap();
                        echo(request).await
                    }
                })
        });
        let payload = Bytes::from(vec![7; LEN]);
        let mut requests = JoinSet::new();
        for sender in &senders {
            for subject in SUBJECTS {
                let (messenger, payload) = (sender.messenger().clone(), payload.clone());
                requests.spawn(async move {
                    messenger.request(&id("receiver"), subject, payload).await
                });
            }
        }
        let received = || Operator::new(&receiver).stats().messaging.bytes_in;
        until(|| received() >= 20 << 20).await;
        // A slow machine only weakens this check. Without a budget, all 96 MiB arrive.
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert!(received() < 56 << 20, "{} bytes", received());
        resume.send_replace(true);
        while let Some(reply) = requests.join_next().await {
            assert!(reply.unwrap().unwrap() == payload);
        }
    }
}

async fn knock(
    number: usize,
    connector: &TlsConnector,
    target: SocketAddr,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((STRANGER, 0).into())?;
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

fn connector(site: &Site) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    let authority = site.authority_pem().unwrap();
    let authority = CertificateDer::from_pem_slice(authority.as_bytes());
    roots.add(authority.unwrap()).unwrap();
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
    let all = nodes.iter().flat_map(|node| node.connections());
    let mut all: Vec<_> = all.map(|it| (it.peer, it.has_messages)).collect();
    all.sort_unstable();
    all
}

fn probes(node: &Node) -> u64 {
    Operator::new(node)
        .stats()
        .membership
        .swim
        .round_trips
        .count()
}
