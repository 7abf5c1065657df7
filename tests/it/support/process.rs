//! Child processes that are cleaned up when the test ends.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use phalanx_test_support::isolated_command;

use super::wait_until;

/// Sends a signal such as `TERM` to a process, or to a process group if `target` is negative.
/// Returns `false` if the target doesn't exist.
pub(crate) fn send_signal(signal: &str, target: i64) -> bool {
    // Use the shell's builtin, since minimal container images have no `kill` binary.
    let mut shell = isolated_command("sh");
    shell.args(["-c", &format!("kill -s {signal} -- {target}")]);
    shell.output().unwrap().status.success()
}

/// A running process whose output is captured to files.
///
/// The process is killed on drop, and its stderr is printed if the test has failed.
pub(crate) struct ChildProcess {
    name: String,
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl ChildProcess {
    /// Starts `command`, redirecting its output to `NAME.out` and `NAME.err` in `directory`.
    pub(crate) fn spawn(name: &str, command: &mut Command, directory: &Path) -> Self {
        let stdout = directory.join(format!("{name}.out"));
        let stderr = directory.join(format!("{name}.err"));
        let child = command
            .stdin(Stdio::null())
            .stdout(File::create(&stdout).unwrap())
            .stderr(File::create(&stderr).unwrap())
            .spawn()
            .unwrap_or_else(|error| panic!("failed to start {name}: {error}"));
        Self {
            name: name.to_owned(),
            child,
            stdout,
            stderr,
        }
    }

    /// Returns the process id.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal by name, such as `TERM`, `INT` or `STOP`. To kill the process, drop it
    /// instead.
    pub(crate) fn signal(&self, signal: &str) {
        let is_sent = send_signal(signal, self.id().into());
        assert!(is_sent, "failed to send SIG{signal} to {}", self.name);
    }

    /// Pauses the process and waits for it to stop, since its threads may keep running briefly
    /// after the signal.
    #[cfg(unix)]
    pub(crate) fn stop(&self) {
        use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

        self.signal("STOP");
        let process = WaitId::Pid(Pid::from_child(&self.child));
        waitid(process, WaitIdOptions::STOPPED).expect("the process should still exist");
    }

    /// Waits for the process to exit.
    pub(crate) fn wait(&mut self, timeout: Duration) -> ExitStatus {
        let what = format!("{} ends", self.name);
        wait_until(&what, timeout, || {
            self.exit_status().ok_or_else(|| self.stderr())
        })
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Returns everything written to stdout so far.
    pub(crate) fn stdout(&self) -> Vec<u8> {
        fs::read(&self.stdout).unwrap()
    }

    /// Returns everything written to stderr so far.
    pub(crate) fn stderr(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.stderr).unwrap()).into_owned()
    }

    /// Waits until stderr contains `text` and returns all of it. An event may be logged after its
    /// other effects are already visible.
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
        // This only fails if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            eprintln!("--- standard error of {}:\n{}", self.name, self.stderr());
        }
    }
}
