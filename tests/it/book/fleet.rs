//! Runs the fleet guide's example as real processes, and scales and freezes it.

use std::fmt::Display;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use phalanx_test_support::isolated_command;
use tempfile::TempDir;

use crate::cli::fixture::{phalanx, request, run};
use crate::support::{ChildProcess, cargo, free_ports, wait_until};

/// Thirty unoptimised TLS nodes can take a while on a small machine.
const TIMEOUT: Duration = Duration::from_secs(120);
const SHARDS: usize = 12;
const VOTERS: [&str; 3] = ["0", "1", "2"];
/// Long enough for the other workers to declare a frozen one dead.
const FREEZE: Duration = Duration::from_secs(14);

struct Fleet {
    directory: TempDir,
    contact_port: u16,
    voters: Vec<ChildProcess>,
    workers: Vec<ChildProcess>,
    started: usize,
}

impl Fleet {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let mut certs = isolated_command(env!("CARGO_BIN_EXE_phalanx"));
        certs
            .args(["certs", "dev", "certs"])
            .current_dir(&directory);
        let mut certs = ChildProcess::spawn("certs", &mut certs, directory.path());
        assert!(certs.wait(TIMEOUT).success());
        Self {
            directory,
            contact_port: *free_ports(1).start(),
            voters: Vec::new(),
            workers: Vec::new(),
            started: 0,
        }
    }

    /// Starts three daemons as the voters, with the guide's settings.
    fn with_voters() -> Self {
        let mut fleet = Self::new();
        let contact = format!("127.0.0.1:{}", fleet.contact_port);
        for id in VOTERS {
            let bind = if id == "0" { &contact } else { "127.0.0.1:0" };
            let mut command = isolated_command(env!("CARGO_BIN_EXE_phalanx"));
            command.current_dir(&fleet.directory);
            command.args(["broker", "--id", id, "--bind", bind, "--join", &contact]);
            command.envs([
                ("ZEEBE_BROKER_CLUSTER_CLUSTERSIZE", "3"),
                ("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "true"),
                (
                    "ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAINPATH",
                    "certs/dev.pem",
                ),
                (
                    "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH",
                    "certs/dev.key",
                ),
                ("MANAGEMENT_SERVER_PORT", "-1"),
            ]);
            let voter = ChildProcess::spawn(id, &mut command, fleet.directory.path());
            fleet.voters.push(voter);
        }
        fleet
    }

    fn grow_to(&mut self, size: usize) {
        let program = cargo::example("fleet");
        while self.workers.len() < size {
            let id = format!("worker-{:02}", self.started);
            let port = if self.started == 0 && self.voters.is_empty() {
                self.contact_port
            } else {
                0
            };
            let mut command = isolated_command(&program);
            command.current_dir(&self.directory);
            command.arg(&id).arg(format!("127.0.0.1:{port}"));
            command.arg(format!("localhost:{}", self.contact_port));
            command.args(&VOTERS[..self.voters.len()]);
            let worker = ChildProcess::spawn(&id, &mut command, self.directory.path());
            self.workers.push(worker);
            self.started += 1;
        }
        self.wait_until_settled();
    }

    /// Sends a signal to all but three workers at once, and returns whether they all succeeded.
    fn shrink_with(&mut self, signal: &str) -> bool {
        let mut surplus = self.workers.split_off(3);
        for worker in &surplus {
            worker.signal(signal);
        }
        let exits = surplus.iter_mut().map(|worker| worker.wait(TIMEOUT));
        let failures = exits.filter(|exit| !exit.success()).count();
        self.wait_until_settled();
        failures == 0
    }

    /// Waits until all workers are connected and every shard has exactly one of them.
    fn wait_until_settled(&self) {
        let prefix = format!("connected, {} workers, shards ", self.workers.len());
        wait_until("the workers agree", TIMEOUT, || {
            let lines: Vec<_> = self.workers.iter().map(describe).collect();
            let lists = lines.iter().map(|line| line.strip_prefix(&prefix));
            let lists: Option<Vec<_>> = lists.collect();
            let lists = lists.ok_or_else(|| lines.join("\n"))?.concat();
            let shards = lists.split(['{', '}', ',', ' ']);
            let mut shards: Vec<usize> = shards.filter_map(|it| it.parse().ok()).collect();
            shards.sort_unstable();
            let is_partition = shards.into_iter().eq(0..SHARDS);
            is_partition.then_some(()).ok_or_else(|| lines.join("\n"))
        });
    }
}

fn output(worker: &ChildProcess) -> String {
    String::from_utf8(worker.stdout()).unwrap()
}

/// Returns a worker's status and shards, or nothing if it isn't listening yet.
fn describe(worker: &ChildProcess) -> String {
    if !output(worker).contains('\n') {
        return String::new();
    }
    receive(send(worker, "GET", "", "")).unwrap_or_default()
}

fn wait_until_cut_off(worker: &ChildProcess) {
    wait_until("the worker is alone", TIMEOUT, || {
        let line = describe(worker);
        let is_idle = line == "cut off, 1 workers, shards {}";
        is_idle.then_some(()).ok_or(line)
    });
}

/// Returns the address that a worker printed after `label`.
fn address(worker: &ChildProcess, label: &str) -> String {
    let (output, prefix) = (output(worker), format!("{label}: http://"));
    let address = output.lines().find_map(|line| line.strip_prefix(&prefix));
    address.unwrap().to_owned()
}

/// Sends a request for `key`. The kernel accepts it even if the worker is frozen.
fn send(worker: &ChildProcess, method: &str, key: impl Display, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address(worker, "keys")).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let length = body.len();
    let request = format!("{method} /{key} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

/// Returns the response's body, or `None` if the worker rejected the request.
fn receive(mut stream: TcpStream) -> Option<String> {
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    head.contains(" 200 ").then(|| body.to_owned())
}

/// Writes one key in each shard, retrying until one of `workers` accepts it.
fn write_all(workers: &[ChildProcess], value: &str) {
    for key in 0..SHARDS {
        wait_until(&format!("key {key} is written"), TIMEOUT, || {
            let put = |worker| receive(send(worker, "PUT", key, value));
            workers.iter().find_map(put).ok_or_else(String::new)
        });
    }
}

#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn workers_serve_while_most_voters_answer() {
    let mut fleet = Fleet::with_voters();
    fleet.grow_to(3);
    // Without voters, a lone survivor would be cut off.
    let lost = fleet.workers.split_off(1);
    lost.iter().for_each(ChildProcess::stop);
    fleet.voters[2].stop();
    fleet.wait_until_settled();
    write_all(&fleet.workers, "kept");

    fleet.voters[1].stop();
    wait_until_cut_off(&fleet.workers[0]);
    fleet.voters[1].signal("CONT");
    fleet.wait_until_settled();
}

#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn deployed_worker_serves_probes_on_configured_port() {
    let (directory, port) = (TempDir::new().unwrap(), *free_ports(1).start());
    let mut command = isolated_command(cargo::example("fleet"));
    command.current_dir(&directory).envs([
        ("ZEEBE_GATEWAY_CLUSTER_HOST", "127.0.0.1"),
        ("ZEEBE_GATEWAY_CLUSTER_PORT", "0"),
        (
            "ZEEBE_GATEWAY_CLUSTER_INITIALCONTACTPOINTS",
            &format!("127.0.0.1:{}", free_ports(1).start()),
        ),
        ("MANAGEMENT_SERVER_PORT", "-1"),
        ("MANAGEMENT_SERVER_METRICS_PORT", &port.to_string()),
    ]);
    let _worker = ChildProcess::spawn("worker", &mut command, directory.path());
    wait_until("the liveness probe succeeds", TIMEOUT, || {
        let (head, body) = request(port, "GET", "/health")?;
        head.contains("200").then_some(()).ok_or(body)
    });
}

#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn frozen_worker_serves_no_stale_value() {
    let mut fleet = Fleet::new();
    fleet.grow_to(3);
    write_all(&fleet.workers, "old");
    let (frozen, others) = fleet.workers.split_last().unwrap();
    let is_held = |key: &usize| receive(send(frozen, "GET", *key, "")).is_some();
    let keys: Vec<_> = (0..SHARDS).filter(is_held).collect();
    assert!(!keys.is_empty(), "the worker should hold some keys");
    let send_reads = || Vec::from_iter(keys.iter().map(|key| send(frozen, "GET", *key, "")));

    frozen.stop();
    let freeze = thread::spawn(|| thread::sleep(FREEZE));
    write_all(others, "new");
    freeze.join().unwrap();
    // These reads race with the node's own wakeup.
    let mut reads = send_reads();
    frozen.signal("CONT");
    wait_until("the worker serves its keys again", TIMEOUT, || {
        let values: Vec<_> = reads.drain(..).filter_map(receive).collect();
        assert!(values.iter().all(|value| value == "new"), "{values:?}");
        reads = send_reads();
        let is_serving = values.len() == keys.len();
        is_serving.then_some(()).ok_or_else(|| describe(frozen))
    });
}

#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn failed_write_leaves_no_stale_value() {
    let mut fleet = Fleet::new();
    fleet.grow_to(1);
    write_all(&fleet.workers, "old");
    // The store reports a failure but applies the write, as a database can after a timeout.
    let (worker, path) = (&fleet.workers[0], fleet.directory.path().join("store/0"));
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    assert_eq!(receive(send(worker, "PUT", 0, "new")), None);
    fs::remove_dir(&path).unwrap();
    fs::write(&path, "new").unwrap();
    assert_eq!(receive(send(worker, "GET", 0, "")).unwrap(), "new");
}

#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn forget_reconnects_survivor_of_real_loss() {
    let mut fleet = Fleet::new();
    fleet.grow_to(3);
    let lost = fleet.workers.split_off(1);
    lost.iter().for_each(ChildProcess::stop);
    wait_until_cut_off(&fleet.workers[0]);
    assert_eq!(receive(send(&fleet.workers[0], "PUT", 0, "lost")), None);

    let admin = address(&fleet.workers[0], "management port");
    for id in ["worker-01", "worker-02"] {
        let (code, _, err) = run(phalanx(&[]).args(["forget", id, "--admin", &admin]));
        assert_eq!(code, Some(0), "{err}");
    }
    fleet.wait_until_settled();
    write_all(&fleet.workers, "kept");
}

#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn scaling_cuts_off_no_worker() {
    let mut fleet = Fleet::new();
    fleet.grow_to(3);
    fleet.grow_to(30);
    assert!(fleet.shrink_with("TERM"), "workers should exit cleanly");
    fleet.grow_to(30);
    fleet.shrink_with("KILL");
    for worker in &fleet.workers {
        let admin: SocketAddr = address(worker, "management port").parse().unwrap();
        let (_, events) = request(admin.port(), "GET", "/events/recent").unwrap();
        assert!(events.contains("ReachabilityGained"), "{events}");
        assert!(!events.contains("ReachabilityLost"), "{events}");
    }
}

/// A stopped process is as silent as one behind a partition.
#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn worker_gives_up_shards_while_others_are_silent() {
    let mut fleet = Fleet::new();
    fleet.grow_to(3);
    for worker in &fleet.workers[1..] {
        worker.stop();
    }
    wait_until_cut_off(&fleet.workers[0]);
    for worker in &fleet.workers[1..] {
        worker.signal("CONT");
    }
    fleet.wait_until_settled();
}
