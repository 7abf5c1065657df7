//! Tests CA rotation on a host that is slow to run blocking work.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use phalanx::testing::wait_converged;
use phalanx_common::Timestamp;
use phalanx_node::AdminHandle;
use phalanx_node::runtime::traits::{
    AsyncTcpListener, AsyncUdpSocket, BoxedTcpStream, NodeRuntime,
};
use rustls::crypto::SecureRandom;
use tokio::time::sleep;

use crate::support::{NodeFixture, node_tests, until, with_timeout};

node_tests!(Simulated, [tls]: slow_host_drops_old_ca_promptly);

async fn slow_host_drops_old_ca_promptly(mut fixture: NodeFixture) {
    let one = fixture.start("1", None).await;
    fixture.issue("2");
    let runtime = Arc::new(SlowWorkers(fixture.runtime("2")));
    let two = fixture.builder("2").runtime(runtime);
    let two = two.contact_point(one.addr()).start().await.unwrap();
    wait_converged(&[&one, &two]).await;

    fixture.replace_ca();
    for (node, name) in [(&two, "2"), (&one, "1")] {
        fixture.issue(name);
        with_timeout(node.reload_tls()).await.unwrap();
    }
    let trusts_old_ca = || {
        let status = AdminHandle::new(&two).certificate_status().unwrap();
        !status.previous_anchors.is_empty()
    };
    assert!(trusts_old_ca());
    until(|| !trusts_old_ca()).await;
}

/// A runtime that delays all blocking work by a second.
#[derive(Debug)]
struct SlowWorkers(Arc<dyn NodeRuntime>);

type IoFuture<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

impl NodeRuntime for SlowWorkers {
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::spawn(async {
            sleep(Duration::from_secs(1)).await;
            work();
        });
    }

    fn wall_clock(&self) -> Timestamp {
        self.0.wall_clock()
    }

    fn random_bytes(&self) -> io::Result<[u8; 32]> {
        self.0.random_bytes()
    }

    fn tls_random(&self) -> Option<&'static dyn SecureRandom> {
        self.0.tls_random()
    }

    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> IoFuture<'a, Vec<SocketAddr>> {
        self.0.resolve(host, port)
    }

    fn host_name(&self) -> Option<String> {
        self.0.host_name()
    }

    fn interface_ips(&self) -> Vec<IpAddr> {
        self.0.interface_ips()
    }

    fn is_local_ip(&self, ip: IpAddr) -> io::Result<bool> {
        self.0.is_local_ip(ip)
    }

    fn source_ip(&self, target: IpAddr) -> Option<IpAddr> {
        self.0.source_ip(target)
    }

    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncTcpListener>> {
        self.0.listen(addr)
    }

    fn connect(&self, addr: SocketAddr, source: IpAddr) -> IoFuture<'_, BoxedTcpStream> {
        self.0.connect(addr, source)
    }

    fn bind(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncUdpSocket>> {
        self.0.bind(addr)
    }
}
