//! Starts in-process nodes, either on the simulated network or on loopback sockets.
//!
//! To write a test, define an `async fn` that takes a [`NodeFixture`] and list it in
//! [`node_tests!`]. Forgetting to list it triggers a dead code warning.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::{env, fs};

use phalanx::options::{SwimConfig, Transport};
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::testing::wait_converged;
use phalanx::tls::SystemRoots;
use phalanx::{Credentials, MessagingConfig, Node, NodeBuilder};
use phalanx_gossip::wire::hash::sha256;
use phalanx_node::runtime::system::SystemRuntime;
use phalanx_node::runtime::traits::NodeRuntime;
use phalanx_test_support::{TestCa, seeds};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tempfile::TempDir;
use tokio::runtime::Builder;

use super::with_timeout;

/// Defines a test for each combination of function and [`NodeFixture`] constructor, running on the
/// given [`TestRuntime`].
///
/// For example, `node_tests!(Simulated, [tls, quic]: NAME)` defines `NAME::tls` and `NAME::quic`.
macro_rules! node_tests {
    ($runtime:ident, $fixtures:tt: $($name:ident),+ $(,)?) => {$(
        mod $name {
            crate::support::node_tests!(@each $runtime $name $fixtures);
        }
    )+};
    (@each $runtime:ident $name:ident [$($(#[$attribute:meta])* $fixture:ident),+]) => {$(
        #[test]
        $(#[$attribute])*
        fn $fixture() {
            use crate::support::{NodeFixture, TestRuntime};
            TestRuntime::$runtime.run(NodeFixture::$fixture, |it| Box::pin(super::$name(it)));
        }
    )+};
}
pub(crate) use node_tests;

/// The network, clock and threading model that a test runs with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TestRuntime {
    /// The simulated network in virtual time, or `Sockets` if `PHALANX_REAL_SOCKETS=1` is set.
    Simulated,
    /// Like `Simulated`, but switches to `Threads` when real sockets are requested.
    SimulatedOrThreads,
    /// Loopback sockets in real time, on a single thread.
    Sockets,
    /// Like `Sockets`, but with two worker threads.
    Threads,
}

/// Tests are boxed so that the generic runtime code is only compiled once.
type BoxedTest = fn(NodeFixture) -> Pin<Box<dyn Future<Output = ()>>>;

impl TestRuntime {
    pub(crate) fn run(self, new: fn() -> NodeFixture, test: BoxedTest) {
        if matches!(self, Self::Sockets | Self::Threads) {
            return self.run_on_sockets(new(), test);
        }
        let has_real_sockets = env::var("PHALANX_REAL_SOCKETS").is_ok_and(|value| value == "1");
        if has_real_sockets {
            for seed in seeds([1]) {
                self.run_on_sockets(NodeFixture { seed, ..new() }, test);
            }
            return;
        }
        for_each_seed(seeds([1]), async |network| {
            let seed = network.random(1 << 32);
            let network = Some(network);
            test(NodeFixture {
                seed,
                network,
                ..new()
            })
            .await;
            Ok(())
        });
    }

    fn run_on_sockets(self, fixture: NodeFixture, test: BoxedTest) {
        let mut builder = match self {
            Self::Simulated | Self::Sockets => Builder::new_current_thread(),
            Self::SimulatedOrThreads | Self::Threads => Builder::new_multi_thread(),
        };
        let runtime = builder.worker_threads(2).enable_all().build();
        runtime.unwrap().block_on(test(fixture));
    }
}

/// Starts nodes, either in plaintext or with certificate files. Outside a [`TestRuntime`], they use
/// loopback sockets.
pub(crate) struct NodeFixture {
    /// The simulated network, or `None` when using real sockets.
    pub(crate) network: Option<Testbed>,
    /// The seed for the test's own random choices, controlled by `PHALANX_SEEDS`.
    pub(crate) seed: u64,
    /// The transport used for messages.
    pub(crate) transport: Transport,
    pub(crate) membership: SwimConfig,
    /// Whether all nodes use the same certificate.
    pub(crate) shares_certificate: bool,
    root: TempDir,
    ca: Option<TestCa>,
}

impl NodeFixture {
    pub(crate) fn plaintext() -> Self {
        Self {
            network: None,
            seed: 1,
            transport: Transport::Tcp,
            membership: SwimConfig::lan(),
            shares_certificate: false,
            root: tempfile::tempdir().unwrap(),
            ca: None,
        }
    }

    pub(crate) fn tls() -> Self {
        Self {
            ca: Some(TestCa::new("ours")),
            ..Self::plaintext()
        }
    }

    pub(crate) fn quic() -> Self {
        Self {
            transport: Transport::Quic,
            ..Self::tls()
        }
    }

    /// Switches to a new CA with the same name for all future certificates.
    pub(crate) fn replace_ca(&mut self) {
        self.ca = Some(TestCa::with_key("ours", b"next"));
    }

    /// Returns the runtime that provides a member's sockets and wall clock.
    pub(crate) fn runtime(&self, name: &str) -> Arc<dyn NodeRuntime> {
        match &self.network {
            Some(network) => network.node(name).config().unwrap().runtime.unwrap(),
            None => Arc::new(SystemRuntime::default()),
        }
    }

    /// Returns the member's host address with port 0.
    pub(crate) fn any_port(&self, name: &str) -> SocketAddr {
        let ip = match &self.network {
            Some(network) => network
                .node(name)
                .config()
                .unwrap()
                .bind_host
                .parse()
                .unwrap(),
            None => Ipv4Addr::LOCALHOST,
        };
        (ip, 0).into()
    }

    /// Returns a name that resolves to a member's host.
    pub(crate) fn host_name<'a>(&self, name: &'a str) -> &'a str {
        if self.network.is_some() {
            name
        } else {
            "localhost"
        }
    }

    /// Returns the CA's public certificate, or `None` if TLS is disabled.
    pub(crate) fn ca_pem(&self) -> Option<String> {
        Some(self.ca.as_ref()?.pem())
    }

    /// Returns the paths to a node's chain and key.
    pub(crate) fn files(&self, name: &str) -> [PathBuf; 2] {
        [self.chain(name), self.chain(name).with_extension("key")]
    }

    pub(crate) fn credentials(&self, name: &str) -> Credentials {
        let [chain, key] = self.files(name);
        Credentials::files(chain, key)
    }

    fn chain(&self, name: &str) -> PathBuf {
        let name = if self.shares_certificate { "all" } else { name };
        self.root.path().join(format!("{name}.pem"))
    }

    /// Writes a new certificate for a node. Does nothing if TLS is disabled.
    pub(crate) fn issue(&self, name: &str) {
        let Some(ca) = &self.ca else {
            return;
        };
        if self.shares_certificate && self.chain(name).exists() {
            return;
        }
        let certificate = ca.issue(&format!("node-{name}"));
        let [chain, key] = self.files(name);
        fs::write(key, certificate.key).unwrap();
        fs::write(chain, certificate.chain).unwrap();
    }

    /// Returns the hash of a node's certificate, or `None` if TLS is disabled.
    pub(crate) fn certificate(&self, name: &str) -> Option<[u8; 32]> {
        self.ca.as_ref()?;
        let leaf = CertificateDer::from_pem_file(self.chain(name)).unwrap();
        Some(sha256(&leaf))
    }

    /// Returns a builder for a node on a free port. With TLS enabled, call `issue` to create its
    /// files before starting it.
    pub(crate) fn builder(&self, name: &str) -> NodeBuilder {
        let builder = Node::builder()
            .member_id(name)
            .bind(self.any_port(name))
            .runtime(self.runtime(name))
            .configure(|config| config.membership = self.membership.clone())
            .configure(|config| config.transport = self.transport);
        if self.ca.is_some() {
            builder
                .credentials(self.credentials(name))
                .configure(|config| config.tls.system_roots = SystemRoots::Off)
        } else {
            builder
        }
    }

    pub(crate) async fn start_with(
        &self,
        name: &str,
        contact: Option<&Node>,
        options: MessagingConfig,
    ) -> Node {
        self.issue(name);
        let builder = self
            .builder(name)
            .configure(|config| config.messaging = options);
        let builder = match contact {
            Some(contact) => builder.contact_point(contact.addr()),
            None => builder,
        };
        builder.start().await.unwrap()
    }

    pub(crate) async fn start(&self, name: &str, contact: Option<&Node>) -> Node {
        self.start_with(name, contact, MessagingConfig::default())
            .await
    }

    pub(crate) async fn pair(&self) -> (Node, Node) {
        self.pair_with(MessagingConfig::default()).await
    }

    /// Starts members 1 and 2, and waits for them to converge.
    pub(crate) async fn pair_with(&self, options: MessagingConfig) -> (Node, Node) {
        let one = self.start_with("1", None, options.clone()).await;
        let two = self.start_with("2", Some(&one), options).await;
        wait_converged(&[&one, &two]).await;
        (one, two)
    }

    /// Starts members 1 to 3, and waits for them to converge.
    pub(crate) async fn trio(&self) -> [Node; 3] {
        let (one, two) = self.pair().await;
        let three = self.start("3", Some(&one)).await;
        wait_converged(&[&one, &two, &three]).await;
        [one, two, three]
    }

    /// Starts members with the given ids and waits until all their live views are complete.
    pub(crate) async fn cluster(&self, ids: impl IntoIterator<Item = usize>) -> Vec<Node> {
        let mut nodes = Vec::new();
        for id in ids {
            nodes.push(self.start(&id.to_string(), nodes.first()).await);
        }
        for node in &nodes {
            let complete = node.wait_until(|live| live.len() == nodes.len());
            with_timeout(complete).await.unwrap();
            with_timeout(node.ready()).await.unwrap();
        }
        nodes
    }
}
