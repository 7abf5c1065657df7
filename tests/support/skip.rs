//! Reporting for tests that can't run on this machine.

use std::io::{self, Write};
use std::thread;

use crate::isolated_command;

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

/// Returns whether `program` is usable, reporting a [`skip`] if it isn't.
#[must_use]
pub fn require(program: &str) -> bool {
    let is_usable = is_usable(program);
    if !is_usable {
        skip(&format!("the program {program}"));
    }
    is_usable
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

/// Returns whether `program` is installed and works, as opposed to being a placeholder.
fn is_usable(program: &str) -> bool {
    let args: &[&str] = match program {
        "awk" => &["BEGIN { print 1 }"],
        "ip" | "nginx" => &["-V"],
        "openssl" => &["version"],
        "sh" => &["-c", "echo 1"],
        _ => &["--version"],
    };
    let Ok(output) = isolated_command(program).args(args).output() else {
        return false;
    };
    let text = [output.stdout, output.stderr].concat();
    let is_expected = match program {
        // Older versions and the LibreSSL that ships with macOS lack options that the tests use.
        "openssl" => text.starts_with(b"OpenSSL ") && !text.starts_with(b"OpenSSL 1."),
        _ => !text.is_empty(),
    };
    output.status.success() && is_expected
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn failing_program_is_not_usable() {
        assert!(is_usable("sh"));
        assert!(!is_usable("false"));
        assert!(!is_usable("no-such-program"));
    }
}
