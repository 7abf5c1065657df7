//! Tests output that only appears on a terminal, using `script` from util-linux to provide one.

use std::process::Stdio;

use phalanx_test_support::{isolated_command, require};

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, all_but, wait_for_view};
use crate::support::wait_until;

const RED: &str = "\x1b[1;31m 1 ";

/// Runs a command in a terminal and returns everything it displays, including stderr.
fn run_in_terminal(args: &str, variables: &[(&str, String)]) -> String {
    let line = format!("\"$BINARY\" {args}");
    let output = isolated_command("script")
        .env("BINARY", env!("CARGO_BIN_EXE_phalanx"))
        .envs(variables.iter().cloned())
        .args(["--quiet", "--return", "--command", &line, "/dev/null"])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap()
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
