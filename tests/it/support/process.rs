//! Child processes that end with the test.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use phalanx_test_support::repository;

use super::wait_until;

/// Sends a signal such as `TERM` to a process, or to a process group if `target` is negative.
/// Returns false if there is none.
pub(crate) fn send_signal(signal: &str, target: i64) -> bool {
    // Every shell has `kill` built in, but small container images lack the program.
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("kill -s {signal} -- {target}")]);
    shell.output().unwrap().status.success()
}

/// Returns a command of Cargo for the repository. It has the profile of the tests, so that it finds
/// the examples and libraries that `cargo test` has built.
pub(crate) fn cargo(subcommand: &str) -> Command {
    let is_debug = cfg!(debug_assertions);
    let mut cargo = Command::new(env!("CARGO"));
    cargo.arg(subcommand).arg("--manifest-path");
    cargo.arg(repository().join("Cargo.toml"));
    cargo.args(["--profile", if is_debug { "test" } else { "release" }]);
    cargo
}

/// A running process. Its output goes to two files. It is killed when this is dropped. If the test
/// fails, its standard error is printed.
pub(crate) struct ChildProcess {
    name: String,
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl ChildProcess {
    /// Starts `command`. Its output goes to `NAME.out` and `NAME.err` in `directory`.
    pub(crate) fn spawn(name: &str, command: &mut Command, directory: &Path) -> Self {
        let stdout = directory.join(format!("{name}.out"));
        let stderr = directory.join(format!("{name}.err"));
        let child = command
            .stdin(Stdio::null())
            .stdout(File::create(&stdout).unwrap())
            .stderr(File::create(&stderr).unwrap())
            .spawn()
            .unwrap_or_else(|error| panic!("{name} does not start: {error}"));
        Self {
            name: name.to_owned(),
            child,
            stdout,
            stderr,
        }
    }

    /// Returns its process id.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal by name: `TERM`, `INT` or `STOP`. To kill the process, drop this.
    pub(crate) fn signal(&self, signal: &str) {
        let is_sent = send_signal(signal, self.id().into());
        assert!(is_sent, "kill -{signal} {}", self.name);
    }

    /// Pauses the process, and waits until it is stopped. Its threads may go on for a moment after
    /// the signal.
    #[cfg(unix)]
    pub(crate) fn stop(&self) {
        use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

        self.signal("STOP");
        let process = WaitId::Pid(Pid::from_child(&self.child));
        waitid(process, WaitIdOptions::STOPPED).expect("the process has not ended");
    }

    /// Waits until it has ended by itself.
    pub(crate) fn wait(&mut self, timeout: Duration) -> ExitStatus {
        let what = format!("{} ends", self.name);
        wait_until(&what, timeout, || {
            self.exit_status().ok_or_else(|| self.stderr())
        })
    }

    /// Returns how it ended, or `None` if it still runs.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Returns its standard output so far.
    pub(crate) fn stdout(&self) -> Vec<u8> {
        fs::read(&self.stdout).unwrap()
    }

    /// Returns its standard error so far.
    pub(crate) fn stderr(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.stderr).unwrap()).into_owned()
    }

    /// Waits until its standard error contains `text`, and returns all of it. A process may log an
    /// event after its other effects are visible.
    pub(crate) fn wait_for_stderr(&self, text: &str) -> String {
        let what = format!("{} logs `{text}`", self.name);
        wait_until(&what, super::TIMEOUT, || {
            let log = self.stderr();
            if log.contains(text) {
                Ok(log)
            } else {
                Err(log)
            }
        })
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            eprintln!("--- standard error of {}:\n{}", self.name, self.stderr());
        }
    }
}
