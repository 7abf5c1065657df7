//! Runs the example as a cluster of local processes, each with its own certificate.

use std::fs::{self, File};
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use crate::client::KvClient;

/// How long to wait for any condition before failing the test.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A fixed set of nodes that can be started and stopped individually.
pub(crate) struct KvCluster {
    root: TempDir,
    /// The message transport, either `tcp` or `quic`.
    transport: &'static str,
    /// Each node's cluster port and client port.
    ports: Vec<(u16, u16)>,
    running: Vec<Option<Child>>,
}

impl KvCluster {
    pub(crate) fn new(size: usize, transport: &'static str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let ca = CertifiedIssuer::self_signed(params, key).unwrap();
        for id in 0..size {
            let key = KeyPair::generate().unwrap();
            let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
            let certificate = params.signed_by(&key, &ca).unwrap();
            let file = |kind| root.path().join(format!("{id}.{kind}"));
            fs::write(file("pem"), certificate.pem() + &ca.pem()).unwrap();
            fs::write(file("key"), key.serialize_pem()).unwrap();
            fs::set_permissions(file("key"), fs::Permissions::from_mode(0o600)).unwrap();
        }
        let mut free = free_ports();
        let mut port = || free.next().expect("a port should be free");
        Self {
            root,
            transport,
            ports: (0..size).map(|_| (port(), port())).collect(),
            running: (0..size).map(|_| None).collect(),
        }
    }

    /// Starts a stopped node, reusing the data from its previous run.
    pub(crate) fn start(&mut self, id: usize) {
        let (members, clients) = self.ports[id];
        let file = |kind| self.root.path().join(format!("{id}.{kind}"));
        let contacts: Vec<_> = self
            .ports
            .iter()
            .map(|(port, _)| format!("127.0.0.1:{port}"))
            .collect();
        let log = File::options()
            .create(true)
            .append(true)
            .open(file("log"))
            .unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_replicated_kv"));
        command
            .env_clear()
            .args(["serve", "--id", &id.to_string()])
            .args(["--bind", &format!("127.0.0.1:{members}")])
            .args(["--client", &format!("127.0.0.1:{clients}")])
            .args(["--contacts", &contacts.join(",")])
            .args(["--transport", self.transport])
            .arg("--data")
            .arg(file("data"))
            .arg("--chain")
            .arg(file("pem"))
            .arg("--key")
            .arg(file("key"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true);
        if id == 0 {
            command.arg("--found");
        }
        let earlier = self.running[id].replace(command.spawn().unwrap());
        assert!(earlier.is_none(), "node {id} should not be running yet");
    }

    /// Kills a node with SIGKILL.
    pub(crate) async fn kill(&mut self, id: usize) {
        let mut child = self.running[id].take().expect("the node should be running");
        child.kill().await.unwrap();
    }

    /// Sends SIGTERM to a node and waits for it to exit.
    pub(crate) async fn terminate(&mut self, id: usize) {
        let mut child = self.running[id].take().expect("the node should be running");
        let pid = child.id().expect("the node should be running").to_string();
        let kill = Command::new("sh")
            .args(["-c", "kill -TERM $0", &pid])
            .status()
            .await;
        assert!(kill.unwrap().success());
        assert!(
            child.wait().await.unwrap().success(),
            "the node should exit cleanly\n{}",
            self.logs()
        );
    }

    pub(crate) fn client_ports(&self) -> Vec<u16> {
        self.ports.iter().map(|(_, port)| *port).collect()
    }

    /// Waits until all running nodes report the given voters and agree on a running leader, then
    /// returns the leader's id.
    pub(crate) async fn wait_for_leader(&self, voters: &str) -> usize {
        let deadline = Instant::now() + TIMEOUT;
        let mut seen = Vec::new();
        while Instant::now() < deadline {
            seen.clear();
            for (id, (_, port)) in self.ports.iter().enumerate() {
                if self.running[id].is_some() {
                    let response = KvClient::new(vec![*port]).request("status").await;
                    seen.push(response.unwrap_or_else(|error| format!("{error:?}")));
                }
            }
            for (id, _) in self
                .running
                .iter()
                .enumerate()
                .filter(|(_, child)| child.is_some())
            {
                let wanted = format!("leader {id} voters {voters}");
                if seen.iter().all(|status| *status == wanted) {
                    return id;
                }
            }
            sleep(Duration::from_millis(50)).await;
        }
        panic!(
            "timed out waiting for a leader with voters {voters}; last saw {seen:?}\n{}",
            self.logs()
        );
    }

    pub(crate) fn logs(&self) -> String {
        let log = |id| {
            let log = self.root.path().join(format!("{id}.log"));
            format!(
                "node {id}:\n{}\n",
                fs::read_to_string(log).unwrap_or_default()
            )
        };
        (0..self.ports.len()).map(log).collect()
    }
}

/// Polls `condition` until it holds, panicking on timeout.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        sleep(Duration::from_millis(10)).await;
    }
}

/// Returns free ports below the ephemeral range, so the OS won't hand out a node's port while the
/// node is restarting.
fn free_ports() -> impl Iterator<Item = u16> {
    let first = 20_000 + u16::try_from(std::process::id() % 1_000).unwrap() * 10;
    (first..32_000).filter(|port| {
        let tcp = TcpListener::bind(("127.0.0.1", *port));
        tcp.is_ok() && UdpSocket::bind(("127.0.0.1", *port)).is_ok()
    })
}
