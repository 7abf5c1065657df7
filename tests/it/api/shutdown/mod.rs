//! Ends `examples/service.rs` and the guide's variations on it in every way, checking the process's
//! exit code and what a peer sees.

mod recipes;

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, future};

use phalanx::{Credentials, LiveView, MemberState, Node, NodeBuilder, StopReason};
use phalanx_test_support::{child_test, is_child_test, isolated_command};
use phalanx_trust::DevCertificates;
use tempfile::TempDir;
use tokio::runtime::{Handle, Runtime};
use tokio::task::spawn_blocking;

use crate::support::{ChildProcess, TIMEOUT, cargo, now, wait_until, with_timeout};
use recipes::Outcome;

const ID: &str = "app";

/// A peer in the test's process, and a directory with the certificate that all members share.
struct Cluster {
    peer: Node,
    runtime: Runtime,
    directory: TempDir,
}

impl Cluster {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let certificates = DevCertificates::new(now()).unwrap();
        let files = directory.path().join("certs");
        certificates.write_node(&files, "dev").unwrap();
        let runtime = Runtime::new().unwrap();
        let peer = builder("peer", directory.path()).start();
        Self {
            peer: runtime.block_on(peer).unwrap(),
            runtime,
            directory,
        }
    }

    fn start_member(&self, id: &str) -> Node {
        let member = builder(id, self.directory.path()).contact_point(self.peer.addr());
        self.runtime.block_on(member.start()).unwrap()
    }

    fn spawn(&self, command: &mut Command) -> ChildProcess {
        let directory = self.directory.path();
        ChildProcess::spawn(ID, command.current_dir(directory), directory)
    }

    /// Spawns a member and waits until both it and the peer have seen the join.
    fn join(&self, command: &mut Command) -> ChildProcess {
        let process = self.spawn(command);
        wait_for_stdout(&process, "live members: 2");
        let joined = self.peer.wait_until(|live| live.len() == 2);
        self.runtime.block_on(with_timeout(joined)).unwrap();
        process
    }

    #[track_caller]
    fn assert_peer_sees_leave(&self) {
        let state = wait_until("the peer sees the member go", TIMEOUT, || {
            let state = self.peer.member(ID).map(|member| member.state());
            state
                .filter(|it| !it.is_live())
                .ok_or_else(|| format!("{state:?}"))
        });
        assert_eq!(state, MemberState::Left);
    }
}

fn builder(id: &str, directory: &Path) -> NodeBuilder {
    let [chain, key] = ["certs/dev.pem", "certs/dev.key"].map(|file| directory.join(file));
    Node::builder()
        .member_id(id)
        .bind("127.0.0.1:0")
        .credentials(Credentials::files(chain, key))
}

fn service(contact: SocketAddr) -> Command {
    let mut command = isolated_command(cargo::example("service"));
    command.args([ID, "127.0.0.1:0", &contact.to_string()]);
    command
}

/// Returns a command that runs `script` with `command` as its arguments.
fn in_shell(script: &str, command: &Command) -> Command {
    let mut shell = isolated_command("sh");
    shell.args(["-c", script, "sh"]);
    shell.arg(command.get_program()).args(command.get_args());
    shell
}

fn wait_for_stdout(process: &ChildProcess, text: &str) {
    wait_until(&format!("the process prints `{text}`"), TIMEOUT, || {
        let output = String::from_utf8(process.stdout()).unwrap();
        output.contains(text).then_some(()).ok_or(output)
    });
}

/// Waits for the process to fail, and checks that the error returned from `main` contains `text`.
#[track_caller]
fn assert_fails_with(process: &mut ChildProcess, text: &str) {
    let code = process.wait(TIMEOUT).code();
    assert!(matches!(code, Some(1..)), "unexpected exit code {code:?}");
    let log = process.stderr();
    let (_, error) = log.split_once("Error: ").expect("`main` should fail");
    assert!(error.contains(text), "the error should contain `{text}`");
}

#[test]
fn service_leaves_and_succeeds_on_signal() {
    for signal in ["TERM", "INT"] {
        let cluster = Cluster::new();
        let mut process = cluster.join(&mut service(cluster.peer.addr()));
        process.signal(signal);
        assert_eq!(process.wait(TIMEOUT).code(), Some(0), "SIG{signal}");
        cluster.assert_peer_sees_leave();
    }
}

#[test]
fn service_succeeds_on_signal_during_join() {
    let cluster = Cluster::new();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    for signal in ["TERM", "INT"] {
        let mut process = cluster.spawn(&mut service(silent.local_addr().unwrap()));
        wait_for_stdout(&process, "listening");
        process.signal(signal);
        assert_eq!(process.wait(TIMEOUT).code(), Some(0), "SIG{signal}");
    }
}

/// The service's output goes to a pipe that is closed after two lines, so it fails to report the
/// next member.
#[test]
fn service_leaves_before_reporting_failed_work() {
    let cluster = Cluster::new();
    let script = r#"mkfifo pipe; (head -n 2 <pipe; echo closed) & exec "$@" >pipe"#;
    let mut process = cluster.join(&mut in_shell(script, &service(cluster.peer.addr())));
    wait_for_stdout(&process, "closed");
    let _next = cluster.start_member("next");
    assert_fails_with(&mut process, "BrokenPipe");
    assert!(process.stderr().contains("left the cluster"));
    cluster.assert_peer_sees_leave();
}

/// In a pipeline such as `service 2>&1 | tee log`, Ctrl-C kills the reader before the node leaves.
#[test]
fn service_survives_closed_log_pipe() {
    let cluster = Cluster::new();
    let script = r#"mkfifo pipe; true <pipe & exec "$@" 2>pipe"#;
    let mut process = cluster.join(&mut in_shell(script, &service(cluster.peer.addr())));
    process.signal("INT");
    assert_eq!(process.wait(TIMEOUT).code(), Some(0));
    cluster.assert_peer_sees_leave();
}

#[test]
fn service_fails_when_replaced() {
    let cluster = Cluster::new();
    let mut process = cluster.join(&mut service(cluster.peer.addr()));
    process.stop();
    let replacement = cluster.start_member(ID);
    wait_until("the replacement joins", TIMEOUT, || {
        let addr = cluster.peer.member(ID).map(|member| member.addr());
        let has_joined = addr == Some(replacement.addr());
        has_joined.then_some(()).ok_or_else(|| format!("{addr:?}"))
    });
    process.signal("CONT");
    assert_fails_with(&mut process, StopReason::Replaced.remedy().unwrap());
}

#[test]
fn service_fails_when_refused() {
    let cluster = Cluster::new();
    let plaintext = Node::builder().member_id("plain").bind("127.0.0.1:0");
    let plaintext = cluster.runtime.block_on(plaintext.start()).unwrap();
    let mut process = cluster.spawn(&mut service(plaintext.addr()));
    assert_fails_with(&mut process, "on every node or on none");
}

#[test]
fn service_fails_without_certificate() {
    let cluster = Cluster::new();
    fs::remove_file(cluster.directory.path().join("certs/dev.pem")).unwrap();
    let mut process = cluster.spawn(&mut service(cluster.peer.addr()));
    assert_fails_with(&mut process, "file not found; check the path");
}

/// A subscriber that reads `RUST_LOG` may only show errors by default, depending on which features
/// other crates enable.
#[test]
fn service_shows_warnings_regardless_of_environment() {
    let cluster = Cluster::new();
    let process = cluster.spawn(service(cluster.peer.addr()).env("RUST_LOG", "error"));
    process.wait_for_stderr("found a development certificate");
}

#[test]
fn separate_runtime_recipe_ends_correctly() -> Outcome {
    check_recipe(|builder| recipes::separate_runtime(builder, work))
}

#[test]
fn synchronous_recipe_ends_correctly() -> Outcome {
    let serve = |node: &Node| Handle::current().block_on(work(node));
    check_recipe(|builder| recipes::synchronous(builder, serve))
}

/// Runs `main` in a child process for each way that it can end.
fn check_recipe(main: impl FnOnce(NodeBuilder) -> Outcome) -> Outcome {
    if is_child_test() {
        return main(builder(ID, Path::new(".")).contact_point(env::var("CONTACT")?));
    }
    for ending in ["return", "leave", "signal", "error", "panic"] {
        println!("ending: {ending}");
        let cluster = Cluster::new();
        let mut process = cluster.join(&mut recipe(cluster.peer.addr()));
        if ending == "signal" {
            process.signal("TERM");
        } else {
            let published = cluster.peer.set_metadata("ending", ending);
            cluster.runtime.block_on(published)?;
        }
        match ending {
            "error" => assert_fails_with(&mut process, "the work failed"),
            "panic" => assert!(!process.wait(TIMEOUT).success()),
            _ => assert_eq!(process.wait(TIMEOUT).code(), Some(0)),
        }
        cluster.assert_peer_sees_leave();
    }

    let cluster = Cluster::new();
    fs::remove_file(cluster.directory.path().join("certs/dev.pem"))?;
    let mut process = cluster.spawn(&mut recipe(cluster.peer.addr()));
    assert_fails_with(&mut process, "file not found; check the path");
    Ok(())
}

fn recipe(contact: SocketAddr) -> Command {
    let mut command = child_test(&[]);
    command.env("CONTACT", contact.to_string());
    command
}

/// Stands in for `serve`, and ends as the peer's metadata tells it to.
async fn work(node: &Node) -> Outcome {
    // The application's runtime can't shut down until this task sees the node stop.
    let watched = node.clone();
    spawn_blocking(move || Handle::current().block_on(watched.stopped()));
    node.ready().await?;
    println!("live members: {}", node.live().len());
    let has_ending = |live: &LiveView, ending| !live.with("ending", ending).is_empty();
    let ended = |ending| node.wait_until(move |live| has_ending(live, ending));
    tokio::select! {
        Ok(_) = ended("return") => return Ok(()),
        Ok(_) = ended("error") => return Err("the work failed".into()),
        Ok(_) = ended("panic") => panic!("the work panicked"),
        Ok(_) = ended("leave") => {
            // A leave that times out before the peer confirms this update isn't a failure either.
            node.set_metadata("state", "leaving").await?;
            node.leave(Duration::ZERO).await;
        }
        else => {}
    }
    // The process must exit even if its work ignores the stop.
    future::pending().await
}
