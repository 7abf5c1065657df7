//! A runtime that delays or refuses a node's blocking work, makes its tasks panic or steps its wall clock.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use phalanx_common::Timestamp;
use phalanx_node::runtime::traits::{
    AsyncTcpListener, AsyncUdpSocket, BoxedTcpStream, NodeRuntime,
};
use rustls::crypto::SecureRandom;
use tokio::sync::watch;
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    NoThreads,
    SlowWork(Duration),
    WorkPanics,
    AcceptPanics,
    DialPanics,
    /// Denies this many UDP binds, like the port ranges that Windows reserves.
    UdpPortsReserved(usize),
    /// The wall clock is this far ahead, as it is once a machine resumes from a suspension.
    Suspended(Duration),
}

#[derive(Debug)]
pub(super) struct FaultyRuntime {
    inner: Arc<dyn NodeRuntime>,
    fault: watch::Sender<Fault>,
    hits: AtomicUsize,
}

impl FaultyRuntime {
    pub(super) fn new(inner: Arc<dyn NodeRuntime>) -> Arc<Self> {
        Arc::new(Self {
            inner,
            fault: watch::Sender::new(Fault::None),
            hits: AtomicUsize::new(0),
        })
    }

    pub(super) fn inject(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }

    /// Returns how often work has been delayed, a dial has panicked or a bind has been denied.
    pub(super) fn hits(&self) -> usize {
        self.hits.load(Ordering::Relaxed)
    }
}

type IoFuture<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

impl NodeRuntime for FaultyRuntime {
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        let fault = *self.fault.borrow();
        match fault {
            Fault::SlowWork(delay) => {
                self.hits.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(async move {
                    sleep(delay).await;
                    work();
                });
                Ok(())
            }
            Fault::NoThreads => Err(io::ErrorKind::WouldBlock.into()),
            Fault::WorkPanics => panic!("injected panic"),
            _ => self.inner.spawn_blocking(work),
        }
    }

    fn wall_clock(&self) -> Timestamp {
        match *self.fault.borrow() {
            Fault::Suspended(gap) => self.inner.wall_clock() + gap,
            _ => self.inner.wall_clock(),
        }
    }

    fn random_bytes(&self) -> io::Result<[u8; 32]> {
        self.inner.random_bytes()
    }

    fn tls_random(&self) -> Option<&'static dyn SecureRandom> {
        self.inner.tls_random()
    }

    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> IoFuture<'a, Vec<SocketAddr>> {
        self.inner.resolve(host, port)
    }

    fn host_name(&self) -> Option<String> {
        self.inner.host_name()
    }

    fn interface_ips(&self) -> Vec<IpAddr> {
        self.inner.interface_ips()
    }

    fn is_local_ip(&self, ip: IpAddr) -> io::Result<bool> {
        self.inner.is_local_ip(ip)
    }

    fn source_ip(&self, target: IpAddr) -> Option<IpAddr> {
        self.inner.source_ip(target)
    }

    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncTcpListener>> {
        let inner = self.inner.listen(addr)?;
        let fault = self.fault.subscribe();
        Ok(Box::new(FaultyListener { inner, fault }))
    }

    fn connect(&self, addr: SocketAddr, source: IpAddr) -> IoFuture<'_, BoxedTcpStream> {
        if *self.fault.borrow() == Fault::DialPanics {
            self.hits.fetch_add(1, Ordering::Relaxed);
            panic!("injected panic");
        }
        self.inner.connect(addr, source)
    }

    fn bind(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncUdpSocket>> {
        if matches!(*self.fault.borrow(), Fault::UdpPortsReserved(count) if self.hits() < count) {
            self.hits.fetch_add(1, Ordering::Relaxed);
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.inner.bind(addr)
    }
}

#[derive(Debug)]
struct FaultyListener {
    inner: Box<dyn AsyncTcpListener>,
    fault: watch::Receiver<Fault>,
}

impl AsyncTcpListener for FaultyListener {
    fn poll_accept(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<(BoxedTcpStream, SocketAddr)>> {
        assert_ne!(*self.fault.borrow(), Fault::AcceptPanics, "injected panic");
        self.inner.poll_accept(context)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}
