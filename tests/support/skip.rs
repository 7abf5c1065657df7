//! Reports tests that cannot run on this machine.

use std::io::{self, Write};
use std::process::{Command, Stdio};
use std::thread;

/// Reports that the current test, or a part of it, does not run because this machine lacks
/// something. `missing` completes the line `skipped: TEST needs …`.
///
/// The test harness has no way to skip a test that has started, so such a test counts as passed.
/// This line is then the only trace, and `.ci/run` reads it.
pub fn skip(missing: &str) {
    let test = thread::current();
    let line = format!(
        "skipped: {} needs {missing}\n",
        test.name().unwrap_or("a test")
    );
    // The harness hides what `eprintln!` prints in a test that passes, but not a direct write.
    io::stderr().write_all(line.as_bytes()).unwrap();
}

/// Returns whether a program is installed, and reports a [`skip`] if it is not.
#[must_use]
pub fn require(program: &str) -> bool {
    let is_installed = is_installed(program);
    if !is_installed {
        skip(&format!("the program {program}"));
    }
    is_installed
}

/// Raises this process's limit of open files to at least `count`. Returns whether that is permitted,
/// and reports a [`skip`] if it is not.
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

/// Returns whether a program is installed. `openssl` counts only if it is OpenSSL 3 or later, because
/// the LibreSSL of macOS lacks options that the tests use.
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
