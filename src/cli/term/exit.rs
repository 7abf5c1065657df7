//! Process exit codes.

use std::process::ExitCode;

use super::error::ErrorReport;
use super::terminal::wrap;

/// How a command exited. The numeric codes are part of the public interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExitStatus {
    /// The command succeeded (0).
    Success,
    /// A check failed (1).
    CheckFailed,
    /// The arguments, configuration or scenario were invalid (2).
    Usage,
    /// The node couldn't start, or must be restarted at a new address (3).
    CannotStart,
    /// Two runs of the same seed differed (also 3).
    NotRepeatable,
    /// The cluster refused the node (4).
    Refused,
    /// The node was interrupted by SIGINT while leaving (130).
    Interrupted,
}

/// An error to report, and the status to exit with.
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

/// Each exit code and its description.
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

/// Formats the exit codes for the end of the help.
pub(crate) fn exit_codes_help() -> String {
    let lines = EXIT_CODES.map(|(number, meaning)| wrap(&format!("{number:<4}{meaning}"), 78));
    format!("Exit codes:\n{}", lines.join("\n")).replace('\n', "\n  ")
}

/// Prints a clap error. Help and version requests count as success, and anything else as a usage
/// error.
pub(crate) fn usage(error: &clap::Error) -> ExitStatus {
    if error.to_string().contains("PRIVATE KEY") {
        // clap would echo the argument, and the error might end up in a log.
        eprintln!("error: an argument contains a private key; pass a file path instead");
        return ExitStatus::Usage;
    }
    // If the terminal is gone, there is nowhere to report that.
    let _ = error.print();
    if error.use_stderr() {
        ExitStatus::Usage
    } else {
        ExitStatus::Success
    }
}
