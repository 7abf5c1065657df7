//! Tests output that only appears on a terminal, using `script` from util-linux to provide one.

use std::process::{Command, Stdio};

use phalanx_test_support::{isolated_command, require};

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, all_but, wait_for_view};
use crate::support::{ChildProcess, free_ports, send_signal, wait_until};

const RED: &str = "\x1b[1;31m 1 ";

/// Returns a command that runs `phalanx` in a terminal, and copies the display to stdout.
fn in_terminal(args: &str) -> Command {
    let line = format!("\"$BINARY\" {args}");
    let mut command = isolated_command("script");
    command
        .env("BINARY", env!("CARGO_BIN_EXE_phalanx"))
        .args(["--quiet", "--return", "--command", &line, "/dev/null"])
        .stdin(Stdio::null());
    command
}

/// Runs a command in a terminal and returns everything it displays, including stderr.
fn run_in_terminal(args: &str, variables: &[(&str, String)]) -> String {
    let output = in_terminal(args).envs(variables.iter().cloned()).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn terminal_output_has_color_and_progress() {
    if !require("script") {
        return;
    }
    let fixture = BrokerFixture::new(2);
    let mut brokers = fixture.start_cluster(&[BrokerSecurity::Plain, BrokerSecurity::Plain]);
    drop(brokers.pop());
    wait_for_view(&[&brokers[0]], &all_but([0], 1, "dead"));
    let variable = (
        "PHALANX_ADMIN",
        format!("127.0.0.1:{}", fixture.admin_port(0)),
    );
    let plain = [variable.clone(), ("NO_COLOR", "1".to_owned())];
    let text = run_in_terminal("members", &[variable]);
    assert!(text.contains(RED), "expected red text in {text:?}");
    let text = run_in_terminal("members", &plain);
    assert!(
        text.contains("dead") && !text.contains("\x1b[1;31m"),
        "{text:?}"
    );
    // Retry, since the line only appears if the node responds within a second.
    wait_until("progress is shown", TIMEOUT, || {
        let text = run_in_terminal("members --until 1=alive --within 1s", &plain);
        let is_shown = text.contains("waiting: member 1 is dead, not alive …");
        is_shown.then_some(()).ok_or(text)
    });
    let text = run_in_terminal("doctor --admin $PHALANX_ADMIN", &plain);
    assert!(text.contains("querying all members (up to"), "{text:?}");
}

#[test]
fn local_shows_no_pid_for_exited_node() {
    if !require("script") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let base = *free_ports(16).start();
    let mut command = in_terminal(&format!("local --nodes 2 --base-port {base}"));
    command.env("TMPDIR", directory.path());
    let mut local = ChildProcess::spawn("local", &mut command, directory.path());
    let latest_pid = |node: u16| {
        let text = String::from_utf8(local.stdout()).unwrap();
        let address = format!(" 127.0.0.1:{} ", base + 10 * node);
        let row = text.lines().rfind(|line| line.contains(&address));
        let pid = row.and_then(|row| row.split_whitespace().nth(1));
        pid.map(str::to_owned).ok_or(text)
    };
    let kill = |node| {
        let pid = wait_until("the node is listed", TIMEOUT, || latest_pid(node));
        assert!(send_signal("KILL", pid.parse().unwrap()));
    };
    kill(1);
    wait_until("the pid is gone", TIMEOUT, || {
        let pid = latest_pid(1)?;
        (pid == "-").then_some(()).ok_or(pid)
    });
    kill(0);
    local.wait(TIMEOUT);
}
