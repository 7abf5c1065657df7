//! Tests `phalanx local` and `phalanx members`.

use std::io::{self, BufRead, BufReader, Read};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use serde_json::Value;

use crate::cli::fixture::{BrokerFixture, TIMEOUT, phalanx, request, run};
use crate::support::{ChildProcess, free_ports, send_signal, wait_until};

#[test]
#[ignore = "needs a quiet machine; run by `.ci/run test`"]
fn local_cluster_shuts_down_without_warnings() {
    for (options, refusals) in [
        (&[][..], &["SecurityMismatch"][..]),
        (
            &["--nodes", "5", "--tls"],
            &["UnknownIssuer", "SecurityMismatch"],
        ),
    ] {
        let mut command = phalanx(&[("RUST_LOG", "phalanx=debug".to_owned())]);
        let (code, text, errors) = run(command.args(["local", "--check", "--keep"]).args(options));
        assert_eq!(code, Some(0), "{text}{errors}");
        for (node, log) in logs(&text).enumerate() {
            let log = std::fs::read_to_string(log).unwrap();
            assert!(!log.contains("did not close in time"), "{log}");
            // Before the last join, nodes may warn about being alone or using development
            // certificates.
            let (_, end) = log.rsplit_once("member joined").unwrap();
            let warnings: Vec<_> = end.lines().filter(|it| it.contains(" WARN ")).collect();
            // The check provokes these refusals on purpose.
            let expected = if node == 0 { refusals } else { &[] };
            assert_eq!(warnings.len(), expected.len(), "{end}");
            for code in expected {
                assert!(warnings.iter().any(|it| it.contains(code)), "{end}");
            }
        }
        std::fs::remove_dir_all(log_directory(&text)).unwrap();
    }
}

#[test]
fn local_check_reports_join_and_leave_times() {
    for options in [
        &["--keep"][..],
        &["--nodes", "2", "--tls"],
        &["--nodes", "5", "--tls", "--keep"],
    ] {
        let mut command = phalanx(&[]);
        let start = tokio::time::Instant::now();
        let (code, text, errors) = run(command.args(["local", "--check"]).args(options));
        let took = start.elapsed().as_secs_f64();
        assert_eq!(code, Some(0), "{text}{errors}");
        assert!(
            text.lines().next().unwrap().ends_with("dashboard"),
            "{text}"
        );
        let fits = |line: &str| line.len() <= 80 || line.starts_with("Logs: ");
        assert!(text.lines().all(fits), "a line is too wide:\n{text}");
        let figures = text.lines().last().unwrap();
        let [formed, left] = seconds(figures);
        // Both durations are part of the total running time, but each is rounded to a tenth of a
        // second.
        assert!(
            formed + left <= took + 0.2,
            "the reported times should fit in {took} s: {figures}"
        );
        let directory = log_directory(&text);
        assert_eq!(directory.exists(), options.contains(&"--keep"), "{text}");
        if !directory.exists() {
            continue;
        }
        for log in logs(&text) {
            let log = std::fs::read_to_string(log).unwrap();
            assert!(log.contains("left the cluster"), "{log}");
        }
        let keys = directory.join("certificates");
        assert!(!keys.exists(), "the keys should be deleted on exit");
        std::fs::remove_dir_all(directory).unwrap();
    }
}

#[test]
fn local_check_omits_only_what_settings_prevent() {
    let all = [
        "encrypted TCP",
        "UDP gossip",
        "replication",
        "truststore",
        "all or nothing",
    ];
    let [tcp, gossip, replication, ..] = all;
    let full = format!("k={}", "v".repeat(65_535));
    for (nodes, setting, value, omitted) in [
        ("3", "NETWORK_SECURITY_CLIENTAUTH", "required", &[][..]),
        (
            "2",
            "CLUSTER_TOKEN",
            "0123456789abcdef0123456789abcdef",
            &[],
        ),
        ("1", "CLUSTER_CLUSTERID", "a", &[tcp, gossip, replication]),
        ("2", "NETWORK_UDPENABLED", "false", &[gossip]),
        ("2", "CLUSTER_METADATA", &full, &[replication]),
        (
            "2",
            "CLUSTER_MEMBERSHIP_GOSSIPINTERVAL",
            "1h",
            &[gossip, replication],
        ),
    ] {
        let mut command = phalanx(&[]);
        command.env(format!("ZEEBE_BROKER_{setting}"), value);
        let (code, text, errors) =
            run(command.args(["local", "--check", "--tls", "--nodes", nodes]));
        assert_eq!(code, Some(0), "{text}{errors}");
        for check in all {
            let has_passed = text.contains(&format!(" ok    {check} "));
            assert_eq!(has_passed, !omitted.contains(&check), "{check}: {text}");
        }
    }
}

#[test]
fn local_table_follows_a_frozen_node() {
    let directory = tempfile::tempdir().unwrap();
    let base = free_ports(16).start().to_string();
    let mut command = phalanx(&[]);
    command.args(["local", "--tls", "--nodes", "2", "--base-port", &base]);
    command.env("TMPDIR", directory.path());
    let local = ChildProcess::spawn("local", &mut command, directory.path());
    let wait_for_last_row = |row: &str| {
        wait_until(row, TIMEOUT, || {
            let text = String::from_utf8(local.stdout()).unwrap();
            let is_shown = text.trim_end().ends_with(row);
            if is_shown { Ok(text) } else { Err(text) }
        })
    };
    let text = wait_for_last_row("1     alive   alive");
    assert!(text.contains("Traffic: TLS 1.3"), "{text}");
    let row = text.lines().nth(2).unwrap();
    let pid = row.split_whitespace().nth(1).unwrap().parse().unwrap();
    assert!(send_signal("STOP", pid));
    wait_for_last_row("1     no response");
    assert!(send_signal("CONT", pid));
    wait_for_last_row("1     alive   alive");
}

#[test]
fn local_applies_variables_and_reports_conflicts() {
    let [name, host, id, offset, unknown] = [
        ("ZEEBE_BROKER_CLUSTER_CLUSTERNAME", "mine"),
        ("ZEEBE_BROKER_NETWORK_HOST", "127.0.0.1"),
        ("ZEEBE_BROKER_CLUSTER_NODE_ID", "7"),
        ("ZEEBE_BROKER_NETWORK_PORTOFFSET", "1"),
        ("ZEEBE_BROKER_CLUSTER_PARTITIONSCOUNT", "3"),
    ];
    let variables = [name, host, id, offset, unknown].map(|(name, value)| (name, value.to_owned()));
    let args = ["local", "--check", "--keep", "--nodes", "2"];
    let (code, text, errors) = run(phalanx(&variables).args(args));
    assert_eq!(code, Some(0), "{text}{errors}");
    for expected in [
        format!("Applied to all nodes:\n  {}\n  {}\n\n", name.0, host.0),
        format!("by `local`):\n  {}\n  {}\n\n", id.0, offset.0),
        format!("not a broker setting):\n  {}\n\n", unknown.0),
    ] {
        assert!(text.contains(&expected), "expected {expected:?} in: {text}");
    }
    for log in logs(&text) {
        let log = std::fs::read_to_string(log).unwrap();
        assert!(log.contains("cluster=mine"), "{log}");
    }
    std::fs::remove_dir_all(log_directory(&text)).unwrap();
}

#[test]
fn local_rejects_invalid_variable_before_starting_nodes() {
    let variables = [("ZEEBE_BROKER_CLUSTER_TOKEN", String::new())];
    let (code, text, errors) = run(phalanx(&variables).args(["local", "--check"]));
    assert_eq!((code, text.as_str()), (Some(2), ""), "{errors}");
    assert_eq!(errors.matches(variables[0].0).count(), 1, "{errors}");
}

/// Extracts the log directory from the command's output.
fn log_directory(text: &str) -> &Path {
    let line = text.lines().find_map(|line| line.strip_prefix("Logs: "));
    Path::new(line.unwrap())
}

/// Returns the log path for each node listed in the command's output.
fn logs(text: &str) -> impl Iterator<Item = PathBuf> {
    let nodes = text.matches("http://").count();
    assert!(nodes > 1, "{text}");
    (0..nodes).map(|id| log_directory(text).join(format!("node{id}.log")))
}

/// Parses `cluster formed 0.1 s after the last node started, shut down in 0.2 s`.
fn seconds(figures: &str) -> [f64; 2] {
    let rest = figures.strip_prefix("cluster formed ").unwrap();
    let (formed, rest) = rest
        .split_once(" s after the last node started, shut down in ")
        .unwrap();
    let left = rest.strip_suffix(" s").unwrap();
    [formed, left].map(|number| number.parse().unwrap())
}

#[test]
fn local_reports_a_crashed_node() {
    let directory = tempfile::tempdir().unwrap();
    let base = free_ports(16).start().to_string();
    let mut command = phalanx(&[]);
    command.args(["local", "--nodes", "2", "--base-port", &base]);
    command.env("TMPDIR", directory.path());
    // Any core dump is then removed with the directory.
    command.current_dir(directory.path());
    let mut local = ChildProcess::spawn("local", &mut command, directory.path());
    let pid = wait_until("node 0 is listed", TIMEOUT, || {
        let text = String::from_utf8(local.stdout()).unwrap();
        let row = text.lines().nth(1);
        let pid = row.and_then(|row| row.split_whitespace().nth(1)?.parse().ok());
        pid.ok_or(text)
    });
    assert!(send_signal("ABRT", pid));
    assert_eq!(local.wait(TIMEOUT).code(), Some(1));
    assert!(local.stderr().contains("SIGABRT"), "{}", local.stderr());
}

#[test]
fn local_ignores_an_unreadable_token_file() {
    let variables = [("PHALANX_ADMIN_TOKEN_FILE", "/no/such/file".to_owned())];
    let (code, text, errors) = run(phalanx(&variables).args(["local", "--check", "--nodes", "1"]));
    assert_eq!(code, Some(0), "{text}{errors}");
}

#[test]
fn local_cluster_reports_node_startup_failure() {
    assert_startup_failure_is_reported(&["local"]);
    assert_startup_failure_is_reported(&["local", "--check"]);
}

fn assert_startup_failure_is_reported(args: &[&str]) {
    let base = *free_ports(16).start();
    // Occupy node 1's port.
    let _taken = TcpListener::bind(("127.0.0.1", base + 10)).unwrap();
    let mut command = phalanx(&[]);
    command.args(args);
    command.args(["--nodes", "2", "--base-port", &base.to_string()]);
    let directory = tempfile::tempdir().unwrap();
    let mut local = ChildProcess::spawn("local", &mut command, directory.path());
    let code = local.wait(TIMEOUT).code();
    let stdout = String::from_utf8(local.stdout()).unwrap();
    let text = local.stderr();
    assert_eq!(code, Some(1), "{text}");
    let kept = log_directory(&stdout);
    assert!(
        kept.join("node1.log").exists(),
        "the node's log should be kept: {stdout}"
    );
    std::fs::remove_dir_all(kept).unwrap();
    for words in [
        "error: node 1 exited unexpectedly",
        "exit status: 3",
        "node1.log",
        "in use",
    ] {
        assert!(text.contains(words), "expected {words:?} in: {text}");
    }
}

#[test]
fn local_check_gives_up_on_stalled_cluster() {
    // The nodes keep running, but refuse each other forever.
    let variables = [
        ("ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_DNS", "nobody"),
        ("ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED", "true"),
    ];
    let mut command = phalanx(&variables.map(|(name, value)| (name, value.to_owned())));
    command.args(["local", "--check", "--nodes", "2", "--tls"]);
    let directory = tempfile::tempdir().unwrap();
    let mut check = ChildProcess::spawn("check", &mut command, directory.path());
    let code = check.wait(TIMEOUT).code();
    let text = String::from_utf8(check.stdout()).unwrap();
    std::fs::remove_dir_all(log_directory(&text)).unwrap();
    let errors = check.stderr();
    assert_eq!(code, Some(1), "{errors}");
    for words in ["no progress", "node0.log"] {
        assert!(errors.contains(words), "expected {words:?} in: {errors}");
    }
}

#[test]
fn local_nodes_exit_with_parent_process() {
    for (signal, exit) in [("INT", Some(0)), ("TERM", Some(0)), ("KILL", None)] {
        let directory = tempfile::tempdir().unwrap();
        let ports = free_ports(16);
        let base = *ports.start();
        let mut command = phalanx(&[]);
        command.args(["local", "--nodes", "2", "--base-port", &base.to_string()]);
        // A killed process can't remove its logs.
        command.env("TMPDIR", directory.path());
        let mut local = ChildProcess::spawn("local", &mut command, directory.path());
        wait_until("the nodes see each other", TIMEOUT, || {
            let text = String::from_utf8(local.stdout()).unwrap();
            let has_converged =
                text.contains("0     alive   alive") && text.contains("1     alive   alive");
            has_converged.then_some(()).ok_or(text)
        });
        local.signal(signal);
        assert_eq!(local.wait(TIMEOUT).code(), exit, "SIG{signal}");
        for admin in [base + 5, base + 15] {
            wait_until("no node is left", TIMEOUT, || {
                match request(admin, "GET", "/members") {
                    Ok((head, _)) => Err(head),
                    Err(_) => Ok(()),
                }
            });
        }
    }
}

#[test]
fn commands_exit_when_stdout_pipe_closes() {
    assert_commands_exit_with_reader(io::pipe);
}

/// Linux reports a closed socket as a hangup without an error, just as macOS does a closed pipe.
#[test]
fn commands_exit_when_stdout_socket_closes() {
    assert_commands_exit_with_reader(UnixStream::pair);
}

fn assert_commands_exit_with_reader<R: Read, W: Into<OwnedFd>>(open: fn() -> io::Result<(R, W)>) {
    let ports = free_ports(16);
    let base = *ports.start();
    let base_port = base.to_string();
    let first_line = |args: &[&str]| {
        let (reader, writer) = open().unwrap();
        let child = phalanx(&[])
            .args(args)
            .stdout(writer.into())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut reader = BufReader::new(reader);
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        (child, reader, line)
    };
    let wait = |mut child: Child| {
        let status = wait_until("the command exits", TIMEOUT, || {
            let status = child.try_wait().unwrap();
            status.ok_or_else(|| "still running".to_owned())
        });
        assert_eq!(status.code(), Some(0));
    };
    let (local, reader, _) = first_line(&["local", "--nodes", "2", "--base-port", &base_port]);
    // The cluster goes quiet once both nodes see each other.
    let admin = format!("127.0.0.1:{}", base + 5);
    let mut members = phalanx(&[]);
    members.args(["members", "--admin", &admin, "--until", "0=alive,1=alive"]);
    assert!(members.output().unwrap().status.success());
    let (events, followed, line) = first_line(&["events", "--follow", "--admin", &admin]);
    assert_eq!(line, "members: 0 alive, 1 alive\n");
    drop(followed);
    wait(events);
    drop(reader);
    wait(local);
    assert!(request(base + 5, "GET", "/members").is_err());
}

#[test]
fn interrupted_local_check_leaves_gracefully() {
    let mut command = phalanx(&[]);
    command.args(["local", "--check", "--keep", "--nodes", "2"]);
    let directory = tempfile::tempdir().unwrap();
    let mut check = ChildProcess::spawn("check", &mut command, directory.path());
    let text = wait_until("the nodes see each other", TIMEOUT, || {
        let text = String::from_utf8(check.stdout()).unwrap();
        let has_converged = text.contains("1     alive   alive");
        if has_converged { Ok(text) } else { Err(text) }
    });
    // By now the command is either still measuring or already stopping its nodes.
    check.signal("INT");
    let code = check.wait(TIMEOUT).code();
    assert!(
        matches!(code, Some(0 | 130)),
        "unexpected exit code {code:?}"
    );
    for log in logs(&text) {
        let log = std::fs::read_to_string(log).unwrap();
        assert!(log.contains("left the cluster"), "{log}");
    }
    let kept = log_directory(&text);
    std::fs::remove_dir_all(kept).unwrap();
}

#[test]
fn members_command_waits_for_expected_states() {
    let fixture = BrokerFixture::new(2);
    let url = fixture.admin_url(0);
    let members = |options: &[&str]| {
        let mut command = phalanx(&[]);
        command.args(["members", "--admin", &url]).args(options);
        command
    };
    let (code, _, text) = run(&mut members(&[]));
    assert_eq!((code, text.lines().count()), (Some(1), 2), "{text}");
    assert!(text.starts_with("error: no response from http:"), "{text}");
    assert!(
        text.contains("\n  help: check that the node is running"),
        "{text}"
    );

    // The command also waits for the node to come up.
    let mut command = members(&["--until", "0=alive,1=alive"]);
    let mut waits = ChildProcess::spawn("waits", &mut command, fixture.directory());
    let brokers = fixture.start_cluster(&fixture.certificates());
    assert_eq!(waits.wait(TIMEOUT).code(), Some(0));
    let stdout = String::from_utf8(waits.stdout()).unwrap();
    assert_eq!(stdout.lines().count(), 5, "{stdout}");
    assert!(stdout.starts_with("zeebe-cluster, formed 20"), "{stdout}");
    // Retry, since the command only waits briefly for the voters to respond.
    wait_until("the output shows the quorum", TIMEOUT, || {
        let (_, out, _) = run(&mut members(&[]));
        out.contains(" of 2 voters responding\n")
            .then_some(())
            .ok_or(out)
    });

    let (_, json, _) = run(&mut members(&["--format", "json"]));
    let seen: Vec<Value> = serde_json::from_str(&json).unwrap();
    assert_eq!(seen.len(), 2);
    assert_eq!(seen[0]["quorum"]["voters"], 2, "{json}");
    for (id, member) in seen.iter().enumerate() {
        let address = format!("127.0.0.1:{}", fixture.port(id));
        assert!(stdout.contains(&address), "expected {address} in: {stdout}");
        let expected = [
            ("id", id.to_string().into()),
            ("role", "broker".into()),
            ("state", "alive".into()),
            ("self", (id == 0).into()),
            ("address", Value::from(address)),
        ];
        for (name, value) in expected {
            assert_eq!(member[name], value, "{member}");
        }
        assert!(member["generation"].as_u64().unwrap() > 1_600_000_000_000);
    }

    brokers[1].signal("TERM");
    let (code, _, _) = run(&mut members(&["--until", "1=left,2=unknown"]));
    assert_eq!(code, Some(0));
    // Retry, since the error only includes the state if the node responds within a second.
    wait_until("the error includes the state", TIMEOUT, || {
        let (code, out, err) = run(&mut members(&["--until", "1=alive", "--within", "1s"]));
        assert_eq!((code, out.contains("left")), (Some(1), true), "{out}");
        let has_state = err == "error: timed out after 1 s: member 1 is left, not alive\n";
        has_state.then_some(()).ok_or(err)
    });
}
