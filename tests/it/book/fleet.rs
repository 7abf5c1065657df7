//! Runs the fleet guide's example as real processes, and scales it up and down.

use std::time::Duration;

use phalanx_test_support::isolated_command;
use tempfile::TempDir;

use crate::support::{ChildProcess, cargo, free_ports, wait_until};

/// Thirty unoptimised TLS nodes can take a while on a small machine.
const TIMEOUT: Duration = Duration::from_secs(120);
const SHARDS: usize = 12;

struct Fleet {
    directory: TempDir,
    contact_port: u16,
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
            workers: Vec::new(),
            started: 0,
        }
    }

    fn grow_to(&mut self, size: usize) {
        let program = cargo::example("fleet");
        while self.workers.len() < size {
            let id = format!("worker-{:02}", self.started);
            let port = if self.started == 0 {
                self.contact_port
            } else {
                0
            };
            let mut command = isolated_command(&program);
            command.current_dir(&self.directory);
            command.arg(&id).arg(format!("127.0.0.1:{port}"));
            command.arg(format!("localhost:{}", self.contact_port));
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
            let lines: Vec<_> = self.workers.iter().map(last_line).collect();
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

fn last_line(worker: &ChildProcess) -> String {
    output(worker).lines().last().unwrap_or_default().to_owned()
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
        assert!(!output(worker).contains("cut off"), "{}", output(worker));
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
    wait_until("the worker is alone", TIMEOUT, || {
        let line = last_line(&fleet.workers[0]);
        let is_idle = line == "cut off, 1 workers, shards {}";
        is_idle.then_some(()).ok_or(line)
    });
    for worker in &fleet.workers[1..] {
        worker.signal("CONT");
    }
    fleet.wait_until_settled();
}
