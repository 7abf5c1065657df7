//! Inspects a three-node cluster's traffic, from the first packet until the last node has left.
//!
//! With TLS, every TCP stream must start with a TLS handshake record in both directions. Every
//! datagram must carry a MAC and follow the format in `docs/reference/protocol.md`, which has no
//! room for application data. To prove that the check works, it's also run on a plaintext cluster,
//! where it must find neither handshakes nor MACs.
//!
//! tcpdump only sees real sockets, so these tests run in real time.

use std::time::Duration;

use phalanx::{HandlerError, IncomingStream, Node, Request};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::datagram;
use phalanx_gossip::wire::message::GossipBody;
use phalanx_node::transport::Transport;

use super::pcap::PacketCapture;
use super::tcpdump::Tcpdump;
use crate::support::{NodeFixture, free_ports};
use crate::tls::openssl_recipes::OpensslRecipe;
use phalanx_node::AdminHandle;

/// Metadata and messages must reach their recipients without appearing in the capture.
#[ignore = "needs root; run by `.ci/run root`"]
#[tokio::test]
async fn tls_cluster_sends_no_plaintext_payloads() {
    let Some(recipe) = OpensslRecipe::chain_files() else {
        return;
    };
    if let Some((capture, file)) = capture_of_nodes(Some(&recipe), Transport::Tcp).await {
        assert_tls(&capture);
        assert!(!contains(&file, METADATA) && !contains(&file, SECRET.as_bytes()));
    }
}

/// With QUIC, messages between members travel in datagrams.
#[ignore = "needs root; run by `.ci/run root`"]
#[tokio::test]
async fn quic_cluster_sends_no_plaintext_payloads() {
    let Some(recipe) = OpensslRecipe::chain_files() else {
        return;
    };
    let Some((capture, file)) = capture_of_nodes(Some(&recipe), Transport::Quic).await else {
        return;
    };
    assert!(!contains(&file, METADATA) && !contains(&file, SECRET.as_bytes()));
    let mut prefixes = stream_prefixes(&capture).into_iter();
    assert!(prefixes.all(|head| head.starts_with(&TLS_HANDSHAKE)));
    let (gossip, quic): (Vec<_>, Vec<_>) = capture
        .datagrams
        .iter()
        .map(|captured| &captured.payload)
        .partition(|payload| datagram::parse(payload).is_ok_and(|it| it.tag.is_some()));
    // Each of the three pairs has completed a handshake. RFC 9000 requires handshake datagrams to
    // be at least 1,200 bytes long.
    let long = quic.iter().filter(|payload| payload.len() >= 1_200);
    assert!(long.count() >= 6 && !gossip.is_empty());
}

#[ignore = "needs root; run by `.ci/run root`"]
#[tokio::test]
async fn plaintext_cluster_traffic_is_readable() {
    if let Some((capture, file)) = capture_of_nodes(None, Transport::Tcp).await {
        assert_plain(&capture);
        let datagrams = capture.datagrams.iter();
        assert!(contains(&file, METADATA) && contains(&file, SECRET.as_bytes()));
        assert_eq!(
            datagrams
                .filter(|one| contains(&one.payload, METADATA))
                .count(),
            0
        );
    }
}

/// The metadata value that every node publishes.
const METADATA: &[u8] = b"planted in the metadata";

fn contains(bytes: &[u8], needle: &[u8]) -> bool {
    bytes.windows(needle.len()).any(|window| window == needle)
}

/// Asserts that nothing in the traffic is readable apart from what gossip exposes by design.
pub(super) fn assert_tls(capture: &PacketCapture) {
    let prefixes = stream_prefixes(capture);
    // Both joiners dial their contact point and are dialed back, and each pair has a messaging
    // connection. That makes seven connections with two directions each.
    assert!(
        prefixes.len() >= 14,
        "expected at least 14 streams: {:?}",
        capture.streams
    );
    for head in prefixes {
        assert!(
            head.starts_with(&TLS_HANDSHAKE),
            "expected a TLS handshake, got {head:x?}"
        );
    }
    assert!(!capture.datagrams.is_empty());
    for captured in &capture.datagrams {
        let datagram = datagram::parse(&captured.payload).unwrap();
        assert!(datagram.tag.is_some(), "untagged datagram: {captured:?}");
        assert!(["0", "1", "2"].contains(&datagram.header.sender));
        let body = GossipBody::decode(datagram.body).unwrap();
        assert!(
            body.updates().all(|update| update.is_ok()),
            "undecodable update in {captured:?}"
        );
    }
}

/// Asserts the opposite for a plaintext cluster, to show that the check can tell the difference.
pub(super) fn assert_plain(capture: &PacketCapture) {
    let prefixes = stream_prefixes(capture);
    assert!(!prefixes.is_empty() && !prefixes.iter().any(|head| head.starts_with(&TLS_HANDSHAKE)));
    assert!(!capture.datagrams.is_empty());
    for captured in &capture.datagrams {
        assert_eq!(datagram::parse(&captured.payload).unwrap().tag, None);
    }
}

/// Returns the first bytes of each non-empty stream.
fn stream_prefixes(capture: &PacketCapture) -> Vec<&[u8]> {
    capture
        .streams
        .iter()
        .map(|stream| &stream.head[..])
        .filter(|head| !head.is_empty())
        .collect()
}

/// Runs three in-process nodes and captures their traffic, from before the first one starts until
/// the last has left.
async fn capture_of_nodes(
    recipe: Option<&OpensslRecipe>,
    transport: Transport,
) -> Option<(PacketCapture, Vec<u8>)> {
    // Each node also uses the next port for QUIC.
    let ports = free_ports(7);
    let contacts: Vec<String> = ports
        .clone()
        .step_by(2)
        .take(3)
        .map(|port| format!("127.0.0.1:{port}"))
        .collect();
    let tcpdump = Tcpdump::start(&ports)?;
    let mut nodes = Vec::new();
    for (number, addr) in contacts.iter().enumerate() {
        let mut builder = NodeFixture::plaintext()
            .builder(&number.to_string())
            .bind(addr)
            .configure(|config| config.transport = transport)
            .metadata("note", METADATA);
        for contact in &contacts {
            builder = builder.contact_point(contact);
        }
        if let Some(recipe) = recipe {
            let tls = recipe.nodes[number].options();
            builder = builder
                .credentials(tls.credentials)
                .configure(|config| config.tls = tls.config);
        }
        nodes.push(builder.start().await.unwrap());
    }
    for node in &nodes {
        until_members(node, 3).await;
        until_metadata_propagated(node).await;
    }
    exchange_messages(&nodes).await;
    for node in &nodes {
        let mut message_connections = AdminHandle::new(node)
            .connections()
            .into_iter()
            .filter(|connection| connection.has_messages);
        assert!(message_connections.all(|connection| connection.transport == transport));
        node.leave(TIMEOUT).await;
    }
    Some(tcpdump.finish_with_file())
}

/// Sends a request and opens a stream from every node to every other.
async fn exchange_messages(nodes: &[Node]) {
    let ids: Vec<_> = nodes.iter().map(|node| node.id().clone()).collect();
    let _handlers: Vec<_> = nodes
        .iter()
        .flat_map(|node| {
            let messenger = node.messenger();
            [
                messenger.handle("echo", async |request: Request| {
                    Ok::<_, HandlerError>(request.into_payload())
                }),
                messenger.handle_streams("log", async |stream: IncomingStream| {
                    let mut stream = stream.accept();
                    while let Ok(Some(_)) = stream.read_bytes().await {}
                    let _ = stream.finish();
                }),
            ]
        })
        .collect();
    for node in nodes {
        let others = ids.iter().filter(|id| *id != node.id());
        for to in others {
            let messenger = node.messenger();
            let reply = messenger.request(to, "echo", SECRET).await.unwrap();
            assert_eq!(reply, SECRET);
            let mut stream = messenger.open_stream(to, "log").await.unwrap();
            stream.write_bytes(SECRET.into()).await.unwrap();
            stream.finish().unwrap();
            assert_eq!(stream.read_bytes().await.unwrap(), None);
        }
        let stats = AdminHandle::new(node).snapshot().stats.messaging;
        assert_eq!(stats.connections, 2);
    }
}

/// Waits until `node` knows `count` members, including itself.
async fn until_members(node: &Node, count: usize) {
    let mut events = node.events();
    let satisfied = async {
        while node.members().len() < count {
            events.next().await.expect("the node should be running");
        }
    };
    let outcome = tokio::time::timeout(TIMEOUT, satisfied).await;
    assert!(
        outcome.is_ok(),
        "timed out waiting for {count} members, got {:#?}",
        node.members()
    );
}

/// Waits until `node` has every member's metadata.
async fn until_metadata_propagated(node: &Node) {
    let mut events = node.events();
    let is_known = |id: &MemberId| {
        let metadata = node.metadata(id);
        metadata.is_some_and(|known| known.entries.get("note") == Some(METADATA))
    };
    let satisfied = async {
        while !node.members().iter().all(|member| is_known(member.id())) {
            events.next().await.expect("the node should be running");
        }
    };
    let outcome = tokio::time::timeout(TIMEOUT, satisfied).await;
    assert!(
        outcome.is_ok(),
        "timed out waiting for metadata to propagate"
    );
}

/// The payload that members send to each other.
const SECRET: &str = "what members say to each other";
const TIMEOUT: Duration = Duration::from_secs(30);
/// The handshake content type, followed by the major version shared by all TLS versions (RFC 8446
/// §5.1).
const TLS_HANDSHAKE: [u8; 2] = [0x16, 0x03];
