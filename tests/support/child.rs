//! Reruns a test in a child process, for tests that change or measure process-wide state.

use std::process::Command;
use std::{env, thread};

const CHILD_VARIABLE: &str = "PHALANX_TEST_CHILD";

/// Runs `test` in a process of its own. This must be the only thing that the calling test does.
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
    let mut command = Command::new(words[0]);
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
