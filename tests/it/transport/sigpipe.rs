//! Tests that a peer that hangs up can't raise `SIGPIPE` in the node's process.
//!
//! Restoring the signal's default action takes unsafe code, so these tests install a handler and
//! check that it never runs.

use std::future::poll_fn;
use std::io::{ErrorKind, IoSlice, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr};
use std::task::{Context, Waker};
use std::time::Duration;

use phalanx::admin::{AdminConfig, AdminServer, MetricsPort};
use phalanx_node::runtime::system::SystemRuntime;
use phalanx_node::runtime::traits::NodeRuntime;
use phalanx_test_support::in_own_process;
use rustix::process::{Signal, getpid, kill_process};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

use crate::support::{NodeFixture, with_timeout};

#[test]
fn writes_to_closed_connection_only_fail() {
    assert_no_sigpipe(async {
        let system = SystemRuntime::default();
        let listener = system.listen((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let addr = listener.local_addr().unwrap();
        for is_dialer_writing in [false, true] {
            let dialed = system.connect(addr, addr.ip()).await.unwrap();
            let (accepted, _) = poll_fn(|cx| listener.poll_accept(cx)).await.unwrap();
            let mut pair = vec![dialed, accepted];
            let mut writer = pair.remove(usize::from(!is_dialer_writing));
            drop(pair);
            while writer.write(b"x").await.is_ok() {}
            let plain = writer.write(b"x").await;
            let vectored = writer.write_vectored(&[IoSlice::new(b"x")]).await;
            for result in [plain, vectored] {
                assert_eq!(result.unwrap_err().kind(), ErrorKind::BrokenPipe);
            }
        }
    });
}

#[test]
fn hanging_up_on_cluster_port_raises_nothing() {
    const EMPTY_CLIENT_HELLO: &[u8] = &[0x16, 3, 1, 0, 4, 1, 0, 0, 0];
    assert_no_sigpipe(async {
        for fixture in [NodeFixture::plaintext(), NodeFixture::tls()] {
            let node = fixture.start("1", None).await;
            send_and_hang_up(node.addr(), EMPTY_CLIENT_HELLO);
            assert_answers(node.addr(), EMPTY_CLIENT_HELLO).await;
        }
    });
}

#[test]
fn hanging_up_on_management_ports_raises_nothing() {
    assert_no_sigpipe(async {
        // The second request keeps the server from noticing the end of the stream before replying.
        let requests = b"GET /none HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(2);
        let node = NodeFixture::plaintext().start("1", None).await;
        let mut config = AdminConfig::default();
        config.port = Some(0);
        config.metrics = Some(MetricsPort::new("127.0.0.1", 0));
        let admin = AdminServer::bind(&config).await.unwrap();
        let addrs = [admin.addr(), admin.metrics_addr()]
            .map(|addr| SocketAddr::from((Ipv4Addr::LOCALHOST, addr.unwrap().port())));
        for addr in addrs {
            send_and_hang_up(addr, &requests);
        }
        tokio::spawn(admin.serve(node.clone(), node.events()));
        for addr in addrs {
            assert_answers(addr, &requests).await;
        }
    });
}

/// Closes and then resets the connection, so that the server's first write fails with `EPIPE`.
fn send_and_hang_up(addr: SocketAddr, bytes: &[u8]) {
    let mut stream = std::net::TcpStream::connect(addr).unwrap();
    stream.write_all(bytes).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let socket = SockRef::from(&stream);
    socket.set_linger(Some(Duration::ZERO)).unwrap();
}

/// Waits for an answer to `bytes`, by which time the server has dealt with earlier connections.
async fn assert_answers(addr: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream.read_u8().await.unwrap();
}

fn assert_no_sigpipe(test: impl Future<Output = ()>) {
    in_own_process(|| {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut pipes = signal(SignalKind::pipe()).unwrap();
            let mut markers = signal(SignalKind::user_defined1()).unwrap();
            with_timeout(test).await;
            // By the time tokio reports this signal, it has reported all earlier ones.
            kill_process(getpid(), Signal::USR1).unwrap();
            with_timeout(markers.recv()).await;
            let pipe = pipes.poll_recv(&mut Context::from_waker(Waker::noop()));
            assert!(pipe.is_pending(), "a write raised SIGPIPE");
        });
    });
}
