//! Tests what an eavesdropper can read, by routing two nodes' traffic through a recording relay.
//!
//! Unlike a packet capture, this doesn't need root. The sockets are real, and so is the clock.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use phalanx::{Node, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use crate::support::{NodeFixture, free_ports, until, with_timeout};

const IDS: [&str; 2] = ["first-member", "second-member"];
const METADATA: &str = "marker in the metadata";
const MESSAGE: &str = "marker in a message";

#[tokio::test]
async fn tls_hides_payloads_but_not_member_ids() {
    for (fixture, is_readable) in [
        (NodeFixture::plaintext(), true),
        (NodeFixture::tls(), false),
    ] {
        let relay = Relay::default();
        let nodes = relay.start_nodes(&fixture).await;
        with_timeout(exchange_markers(&nodes)).await;

        // Gossip is never encrypted.
        until(|| IDS.iter().all(|id| relay.udp.contains(id))).await;
        for marker in [METADATA, MESSAGE] {
            assert_eq!(relay.tcp.contains(marker), is_readable, "{marker} in TCP");
            assert!(!relay.udp.contains(marker), "{marker} in UDP");
        }
    }
}

/// Returns once each node has received the other's metadata and an echo of its own message.
async fn exchange_markers([one, two]: &[Node; 2]) {
    for (node, peer) in [(one, two), (two, one)] {
        until(|| node.live().with("note", METADATA).len() == 2).await;
        let echo = async |request: Request| request.into_payload();
        let _handler = peer.messenger().handle("echo", echo);
        let reply = node.messenger().request(peer.id(), "echo", MESSAGE).await;
        assert_eq!(reply.unwrap(), MESSAGE);
    }
}

/// Recorded traffic, with one entry per datagram or per direction of a connection.
#[derive(Clone, Default)]
struct Recording(Arc<Mutex<Vec<Vec<u8>>>>);

impl Recording {
    /// Adds an entry and returns its index.
    fn push(&self, bytes: &[u8]) -> usize {
        let mut entries = self.0.lock().unwrap();
        entries.push(bytes.to_vec());
        entries.len() - 1
    }

    fn append(&self, entry: usize, bytes: &[u8]) {
        self.0.lock().unwrap()[entry].extend(bytes);
    }

    fn contains(&self, text: &str) -> bool {
        let entries = self.0.lock().unwrap();
        let mut windows = entries.iter().flat_map(|entry| entry.windows(text.len()));
        windows.any(|window| window == text.as_bytes())
    }
}

#[derive(Clone, Default)]
struct Relay {
    tcp: Recording,
    udp: Recording,
}

impl Relay {
    /// Starts two nodes that advertise the relay's ports, and so only know each other through it.
    async fn start_nodes(&self, fixture: &NodeFixture) -> [Node; 2] {
        let first_port = *free_ports(2).start();
        let addrs = [0, 1].map(|i| SocketAddr::from((Ipv4Addr::LOCALHOST, first_port + i)));
        let bind = async |i: usize| Arc::new(UdpSocket::bind(addrs[i]).await.unwrap());
        let sockets = [bind(0).await, bind(1).await];
        let start = async |i: usize| {
            let target = SocketAddr::from((Ipv4Addr::LOCALHOST, *free_ports(1).start()));
            let listener = TcpListener::bind(addrs[i]).await.unwrap();
            tokio::spawn(self.clone().forward_connections(listener, target));
            // Datagrams must appear to come from the sender's advertised address.
            let (from, via) = (Arc::clone(&sockets[i]), Arc::clone(&sockets[1 - i]));
            tokio::spawn(self.clone().forward_datagrams(from, via, target));

            fixture.issue(IDS[i]);
            fixture
                .builder(IDS[i])
                .bind(target)
                .advertise(addrs[i])
                .contact_points(&addrs[..i])
                .metadata("note", METADATA)
                .start()
                .await
                .unwrap()
        };
        [start(0).await, start(1).await]
    }

    async fn forward_datagrams(
        self,
        from: Arc<UdpSocket>,
        via: Arc<UdpSocket>,
        target: SocketAddr,
    ) -> io::Result<()> {
        let mut buffer = vec![0; 65_536];
        loop {
            let len = from.recv(&mut buffer).await?;
            self.udp.push(&buffer[..len]);
            via.send_to(&buffer[..len], target).await?;
        }
    }

    async fn forward_connections(
        self,
        listener: TcpListener,
        target: SocketAddr,
    ) -> io::Result<()> {
        loop {
            let (from_client, to_client) = listener.accept().await?.0.into_split();
            if let Ok(server) = TcpStream::connect(target).await {
                let (from_server, to_server) = server.into_split();
                tokio::spawn(self.clone().forward_stream(from_client, to_server));
                tokio::spawn(self.clone().forward_stream(from_server, to_client));
            }
        }
    }

    async fn forward_stream(
        self,
        mut from: OwnedReadHalf,
        mut to: OwnedWriteHalf,
    ) -> io::Result<()> {
        let entry = self.tcp.push(&[]);
        let mut buffer = [0; 4_096];
        while let len @ 1.. = from.read(&mut buffer).await? {
            self.tcp.append(entry, &buffer[..len]);
            to.write_all(&buffer[..len]).await?;
        }
        Ok(())
    }
}
