//! [`ExitStatus`]: the exit codes of commands.

use std::process::ExitCode;

use super::error::ErrorReport;
use super::terminal::wrap;

/// An exit code. The numbers are part of the interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExitStatus {
    /// 0: done.
    Success,
    /// 1: the check failed.
    CheckFailed,
    /// 2: wrong usage, configuration or scenario.
    Usage,
    /// 3: the node could not start, or needs a restart at a new address.
    CannotStart,
    /// 3, too: two runs of one seed differ.
    NotRepeatable,
    /// 4: the cluster refused the node.
    Refused,
    /// 130: SIGINT interrupted the node while it was leaving.
    Interrupted,
}

/// The error of a command, with its exit status.
#[derive(Debug)]
pub(crate) struct CommandError {
    pub(crate) exit: ExitStatus,
    pub(crate) report: ErrorReport,
}

impl CommandError {
    pub(crate) fn new(exit: ExitStatus, report: impl Into<ErrorReport>) -> Self {
        let report = report.into();
        Self { exit, report }
    }
}

impl From<ExitStatus> for ExitCode {
    fn from(exit: ExitStatus) -> Self {
        Self::from(match exit {
            ExitStatus::Success => 0,
            ExitStatus::CheckFailed => 1,
            ExitStatus::Usage => 2,
            ExitStatus::CannotStart | ExitStatus::NotRepeatable => 3,
            ExitStatus::Refused => 4,
            ExitStatus::Interrupted => 130,
        })
    }
}

/// The exit codes with their meanings.
pub(crate) const EXIT_CODES: [(u8, &str); 6] = [
    (0, "success, including a node leaving its cluster"),
    (
        1,
        "a check or simulation failed, or the node did not respond",
    ),
    (2, "invalid arguments, configuration or scenario"),
    (
        3,
        "the node could not start (unusable file, key, port or name), it must restart because its \
         bind address changed, or `simulate --twice` produced different runs",
    ),
    (
        4,
        "the join was refused; see standard error for the code and remedy",
    ),
    (130, "interrupted by SIGINT while leaving"),
];

/// Returns the exit codes as the end of the help.
pub(crate) fn exit_codes_help() -> String {
    let lines = EXIT_CODES.map(|(number, meaning)| wrap(&format!("{number:<4}{meaning}"), 78));
    format!("Exit codes:\n{}", lines.join("\n")).replace('\n', "\n  ")
}

/// Prints the output of clap. Help and version succeed, and everything else is a usage error.
pub(crate) fn usage(error: &clap::Error) -> ExitStatus {
    if error.to_string().contains("PRIVATE KEY") {
        // clap would repeat the argument, and the error may end in a log.
        eprintln!("error: an argument contains a private key; pass a file path instead");
        return ExitStatus::Usage;
    }
    // If the terminal is gone, nobody can read the error.
    let _ = error.print();
    if error.use_stderr() {
        ExitStatus::Usage
    } else {
        ExitStatus::Success
    }
}
