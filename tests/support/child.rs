//! Starts child processes in a controlled environment.

use std::ffi::OsStr;
use std::process::Command;
use std::{env, thread};

const CHILD_VARIABLE: &str = "PHALANX_TEST_CHILD";
/// The variables that programs need to find executables, libraries and temporary space.
const SYSTEM_VARIABLES: &[&str] = &["LD_LIBRARY_PATH", "PATH", "SYSTEMROOT", "TEMP", "TMPDIR"];
/// The variables that developers set to control how a test runs.
const TEST_VARIABLES: &[&str] = &["PHALANX_REAL_SOCKETS", "PHALANX_SEEDS", "RUST_BACKTRACE"];

/// Returns a command that isn't affected by the user's settings, proxies or locale.
///
/// Tests must use this instead of [`Command::new`].
pub fn isolated_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear();
    inherit(&mut command, SYSTEM_VARIABLES);
    // curl would find the user's `.curlrc` even without `HOME`.
    command.env("CURL_HOME", env!("CARGO_MANIFEST_DIR"));
    command
}

fn inherit(command: &mut Command, names: &[&str]) {
    for name in names {
        if let Some(value) = env::var_os(name) {
            command.env(name, value);
        }
    }
}

/// Runs `test` in a process of its own. This must be the only thing that the calling test does.
///
/// Use it for tests that read the environment, or that change or measure process-wide state.
pub fn in_own_process(test: impl FnOnce()) {
    if is_child_test() {
        test();
    } else {
        assert_child_passes(&mut child_test(&[]));
    }
}

/// Returns `true` if this process was started by [`child_test`].
#[must_use]
pub fn is_child_test() -> bool {
    env::var_os(CHILD_VARIABLE).is_some()
}

/// Returns a command that reruns the current test. Must be called on the test's own thread.
///
/// `wrapper` is an optional command prefix, such as `["ip", "netns", "exec", "test"]`.
#[must_use]
pub fn child_test(wrapper: &[&str]) -> Command {
    let binary = env::current_exe().unwrap();
    let words = [wrapper, &[binary.to_str().unwrap()]].concat();
    let mut command = isolated_command(words[0]);
    inherit(&mut command, TEST_VARIABLES);
    command
        .args(&words[1..])
        .arg(thread::current().name().unwrap())
        .args(["--exact", "--include-ignored", "--nocapture"])
        .env(CHILD_VARIABLE, "1");
    command
}

/// Runs a [`child_test`] command and prints its output.
///
/// # Panics
///
/// Panics if the test fails or doesn't run.
#[track_caller]
pub fn assert_child_passes(command: &mut Command) {
    let output = command.output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    println!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        output.status.success() && stdout.contains(" 1 passed"),
        "the test should pass in its child process: {command:?}"
    );
}
