//! A proxy that sits in front of a node and records the traffic it forwards.
//!
//! Capturing this way needs no privileges, because the node simply advertises the proxy's address.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

/// How many datagrams, and how many streams, a proxy records. It keeps the earliest, so that
/// traffic from previous generations is available for replay.
const CAPTURED_MAX: usize = 2_048;
/// How many bytes to record from each stream.
const STREAM_LEN_MAX: usize = 16 * 1024;

pub(super) struct CapturingProxy {
    /// The proxy's address, which the node advertises.
    pub(super) addr: SocketAddr,
    /// The node's real address, on the same port but a different loopback IP.
    pub(super) node_addr: SocketAddr,
    /// How long the proxy takes to close a new connection while the node is down.
    pub(super) hang_up_delay: Mutex<Duration>,
    udp: UdpSocket,
    captured: Mutex<CapturedTraffic>,
}

/// Traffic that was sent to the node.
#[derive(Default)]
struct CapturedTraffic {
    datagrams: Vec<Vec<u8>>,
    streams: Vec<Vec<u8>>,
}

impl CapturingProxy {
    /// Listens on 127.x.y.1 and forwards to a node on 127.x.y.2.
    ///
    /// Nodes dial from their listen address. If tests shared an address, a dial could take the port
    /// that another test is about to bind. To avoid that, x is derived from the process id and y
    /// counts the proxies in this process. Odd values of x are left for attackers.
    pub(super) async fn open() -> Arc<Self> {
        static OPENED: AtomicU8 = AtomicU8::new(0);
        let x = u8::try_from(std::process::id() % 127 + 1).unwrap() * 2;
        let y = OPENED.fetch_add(1, Ordering::Relaxed);
        let ip = Ipv4Addr::new(127, x, y, 1);
        let (tcp, udp) = loop {
            let tcp = TcpListener::bind((ip, 0)).await.unwrap();
            // Another process may be using this port for UDP.
            if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
                break (tcp, udp);
            }
        };
        let addr = tcp.local_addr().unwrap();
        let proxy = Arc::new(Self {
            addr,
            node_addr: (Ipv4Addr::new(127, x, y, 2), addr.port()).into(),
            hang_up_delay: Mutex::default(),
            udp,
            captured: Mutex::default(),
        });
        tokio::spawn(Arc::clone(&proxy).forward_datagrams());
        tokio::spawn(Arc::clone(&proxy).forward_streams(tcp));
        proxy
    }

    /// Sends a datagram from the node's advertised address.
    pub(super) async fn send(&self, to: SocketAddr, payload: &[u8]) {
        self.udp.send_to(payload, to).await.unwrap();
    }

    pub(super) fn datagrams(&self) -> Vec<Vec<u8>> {
        self.captured.lock().unwrap().datagrams.clone()
    }

    /// Returns what dialers sent on each connection recorded so far.
    pub(super) fn streams(&self) -> Vec<Vec<u8>> {
        self.captured.lock().unwrap().streams.clone()
    }

    async fn forward_datagrams(self: Arc<Self>) {
        let mut buffer = [0; 2_048];
        loop {
            // Errors refer to an earlier datagram that was forwarded while the node was down.
            let Ok((len, _)) = self.udp.recv_from(&mut buffer).await else {
                continue;
            };
            let _ = self.udp.send_to(&buffer[..len], self.node_addr).await;
            let datagrams = &mut self.captured.lock().unwrap().datagrams;
            if datagrams.len() < CAPTURED_MAX {
                datagrams.push(buffer[..len].to_vec());
            }
        }
    }

    async fn forward_streams(self: Arc<Self>, listener: TcpListener) {
        loop {
            let (dialer, _) = listener.accept().await.unwrap();
            tokio::spawn(Arc::clone(&self).forward_stream(dialer));
        }
    }

    async fn forward_stream(self: Arc<Self>, dialer: TcpStream) -> io::Result<()> {
        let Ok(node) = TcpStream::connect(self.node_addr).await else {
            let delay = *self.hang_up_delay.lock().unwrap();
            tokio::time::sleep(delay).await;
            return Ok(());
        };
        let (mut from_dialer, mut to_dialer) = dialer.into_split();
        let (mut from_node, mut to_node) = node.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_node, &mut to_dialer).await });
        let mut sent = Vec::new();
        let mut buffer = [0; 4_096];
        while let Ok(len @ 1..) = from_dialer.read(&mut buffer).await {
            to_node.write_all(&buffer[..len]).await?;
            let capacity = STREAM_LEN_MAX - sent.len();
            sent.extend_from_slice(&buffer[..len.min(capacity)]);
        }
        let streams = &mut self.captured.lock().unwrap().streams;
        if streams.len() < CAPTURED_MAX {
            streams.push(sent);
        }
        Ok(())
    }
}
