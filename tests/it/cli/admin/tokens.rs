//! Tests that event streams end when their token is withdrawn.

use std::fs;

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, phalanx, request};
use crate::support::{ChildProcess, wait_until};

const OLD: &str = "8d6bff1b2c0e4a7f93";
const NEW: &str = "51c07ae9d3b8f2640a";

#[test]
fn event_stream_ends_with_its_token() {
    let fixture = BrokerFixture::new(2);
    let file = fixture.directory().join("token");
    fs::write(&file, format!("{OLD}\n{NEW}\n")).unwrap();
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    variables.push(("MANAGEMENT_SERVER_TOKENFILE", file.display().to_string()));
    let _broker = fixture.start_with_env(0, &variables);
    wait_until("the node answers", TIMEOUT, || {
        request(fixture.admin_port(0), "GET", "/startup")
    });
    let client = |token: &str| {
        phalanx(&[
            ("PHALANX_ADMIN", fixture.admin_url(0)),
            ("PHALANX_ADMIN_TOKEN", token.to_owned()),
        ])
    };
    let printed = |follower: &ChildProcess, text: &str| {
        let output = String::from_utf8(follower.stdout()).unwrap();
        output.contains(text).then_some(()).ok_or(output)
    };
    let [mut withdrawn, kept] = [OLD, NEW].map(|token| {
        let mut command = client(token);
        command.args(["events", "--follow"]);
        let follower = ChildProcess::spawn(token, &mut command, fixture.directory());
        wait_until("it follows", TIMEOUT, || printed(&follower, "members:"));
        follower
    });

    fs::write(&file, NEW).unwrap();
    withdrawn.wait_for_stderr("lost connection");
    let _joiner = fixture.start(1, &BrokerSecurity::Plain);
    wait_until("the event arrives", TIMEOUT, || printed(&kept, "1 joined"));
    assert_eq!(kept.stderr(), "");

    assert_eq!(withdrawn.wait(TIMEOUT).code(), Some(1));
    assert!(withdrawn.stderr().contains("was rejected"));
    assert!(printed(&withdrawn, "1 joined").is_err());
}
