//! Tests a running broker that can't start any more threads.

use std::fs;

use phalanx_test_support::{TestCa, isolated_command, require, skip};

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, request};
use crate::support::{ChildProcess, wait_until};

/// Returns the command prefix that subjects a program to `prlimit --nproc`, or skips the test.
///
/// Root is exempt from the limit, so it switches to `uid`, which must have no other processes.
pub(super) fn limited_user(uid: u32) -> Option<Vec<String>> {
    if !require("prlimit") {
        return None;
    }
    if isolated_command("id").arg("-u").output().unwrap().stdout != b"0\n" {
        return Some(Vec::new());
    }
    if !require("setpriv") {
        return None;
    }
    // The capability lets that user access the binary and its files.
    let prefix = vec![
        "setpriv".to_owned(),
        format!("--reuid={uid}"),
        "--inh-caps=+dac_override".to_owned(),
        "--ambient-caps=+dac_override".to_owned(),
    ];
    let trial = isolated_command("env").args(&prefix).arg("true").output();
    if !trial.unwrap().status.success() {
        skip("the permission to switch users");
        return None;
    }
    Some(prefix)
}

#[test]
#[ignore = "slow; run by `.ci/run root`"]
fn broker_outlasts_thread_shortage_and_then_renews() {
    let Some(user) = limited_user(61938) else {
        return;
    };
    let fixture = BrokerFixture::new(1);
    let security = fixture.certificates().remove(0);
    let mut command = isolated_command("env");
    command
        .args(&user)
        .args([env!("CARGO_BIN_EXE_phalanx"), "broker"])
        .envs(fixture.variables(0, &security, &[0]))
        .env("ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL", "2s");
    let broker = ChildProcess::spawn("broker", &mut command, fixture.directory());
    wait_until("the broker serves requests", TIMEOUT, || {
        request(fixture.admin_port(0), "GET", "/members")
    });

    // Only the soft limit is lowered, so that the same user can raise it again.
    let set_limit = |tasks: u32| {
        let status = isolated_command("env")
            .args(&user)
            .arg("prlimit")
            .arg(format!("--nproc={tasks}:"))
            .arg(format!("--pid={}", broker.id()))
            .status();
        assert!(status.unwrap().success());
    };
    set_limit(1);
    let BrokerSecurity::Tls(files) = security else {
        unreachable!("the fixture issued a certificate");
    };
    let renewed = TestCa::new("next").issue("node-0");
    fs::write(files.key, renewed.key).unwrap();
    fs::write(files.chain, renewed.chain).unwrap();
    broker.wait_for_stderr("raise the task limit");
    request(fixture.admin_port(0), "GET", "/members").unwrap();

    set_limit(2_000);
    broker.wait_for_stderr("is_renewed=true");
}
