//! Reporting for tests that can't run on this machine.

use std::io::{self, Write};
use std::process::{Command, Stdio};
use std::thread;

/// Reports that all or part of the current test is being skipped because this machine lacks
/// something. `missing` completes the line `skipped: TEST needs …`.
///
/// The test harness can't skip a test once it has started, so the test will count as passed. This
/// line, which `.ci/run` looks for, is the only sign that it didn't run.
pub fn skip(missing: &str) {
    let test = thread::current();
    let line = format!(
        "skipped: {} needs {missing}\n",
        test.name().unwrap_or("a test")
    );
    // The harness captures `eprintln!` output from passing tests, but not direct writes.
    io::stderr().write_all(line.as_bytes()).unwrap();
}

/// Returns whether `program` is installed, reporting a [`skip`] if it isn't.
#[must_use]
pub fn require(program: &str) -> bool {
    let is_installed = is_installed(program);
    if !is_installed {
        skip(&format!("the program {program}"));
    }
    is_installed
}

/// Raises this process's open file limit to at least `count`. If that isn't permitted, reports a
/// [`skip`] and returns `false`.
#[must_use]
#[cfg_attr(not(unix), expect(unused_variables, reason = "there is no such limit"))]
pub fn require_open_files(count: u64) -> bool {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, getrlimit, setrlimit};

        let mut limit = getrlimit(Resource::Nofile);
        if limit.current.is_some_and(|current| current < count) {
            limit.current = Some(count);
            if setrlimit(Resource::Nofile, limit).is_err() {
                skip(&format!("{count} open files"));
                return false;
            }
        }
    }
    true
}

/// Returns whether `program` is installed.
///
/// For `openssl`, only OpenSSL 3 or later counts, since the LibreSSL that ships with macOS lacks
/// options that the tests use.
#[must_use]
pub fn is_installed(program: &str) -> bool {
    let mut command = Command::new(program);
    command.stdin(Stdio::null());
    if program != "openssl" {
        return command.arg("--version").output().is_ok();
    }
    command.arg("version").output().is_ok_and(|output| {
        output.stdout.starts_with(b"OpenSSL ") && !output.stdout.starts_with(b"OpenSSL 1.")
    })
}
