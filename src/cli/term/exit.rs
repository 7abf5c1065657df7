//! Process exit codes.

use std::env;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue};

use super::error::ErrorReport;
use super::output::{print_stderr, warnings};
use phalanx_common::escape_line;
use phalanx_config::schema::table;
use phalanx_config::{ConfigError, is_pasted_token, mask_tokens};
use phalanx_gossip::member::Role;

/// How a command failed. The numeric codes are part of the public interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExitStatus {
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

/// What a command returns. `main` prints any error.
pub(crate) type CommandResult = Result<(), CommandError>;

/// Why a command failed, and the status to exit with.
#[derive(Debug)]
pub(crate) struct CommandError {
    pub(crate) exit: ExitStatus,
    /// Warnings that may help explain the errors.
    pub(crate) warnings: Vec<String>,
    pub(crate) reports: Vec<ErrorReport>,
}

impl CommandError {
    pub(crate) fn new(exit: ExitStatus, report: impl Into<ErrorReport>) -> Self {
        Self::all(exit, [report])
    }

    pub(crate) fn all(
        exit: ExitStatus,
        reports: impl IntoIterator<Item: Into<ErrorReport>>,
    ) -> Self {
        Self {
            reports: reports.into_iter().map(Into::into).collect(),
            ..Self::silent(exit)
        }
    }

    /// Creates an error for a command whose output has already explained the failure.
    pub(crate) const fn silent(exit: ExitStatus) -> Self {
        Self {
            exit,
            warnings: Vec::new(),
            reports: Vec::new(),
        }
    }

    pub(crate) fn usage(report: impl Into<ErrorReport>) -> Self {
        Self::new(ExitStatus::Usage, report)
    }

    pub(crate) fn failed(report: impl Into<ErrorReport>) -> Self {
        Self::new(ExitStatus::CheckFailed, report)
    }

    /// Formats each warning and error for a terminal.
    pub(crate) fn render(&self) -> impl Iterator<Item = String> {
        let warnings = self
            .warnings
            .iter()
            .map(|text| escape_line(&format!("warning: {text}")));
        let reports = self.reports.iter().map(ErrorReport::render);
        warnings.chain(reports).map(mask_arguments)
    }
}

/// Masks any argument that seems to be a secret, such as a password given in place of its file.
fn mask_arguments(mut message: String) -> String {
    for argument in env::args_os().skip(1) {
        let argument = argument.to_string_lossy();
        let flag = argument
            .strip_prefix("--")
            .and_then(|it| it.split_once('='));
        let value = flag.map_or(&*argument, |(_, value)| value);
        if is_pasted_token(value) {
            message = message.replace(value, &mask_tokens(value));
        }
    }
    message
}

impl From<ConfigError> for CommandError {
    fn from(error: ConfigError) -> Self {
        Self {
            warnings: warnings(&error).iter().map(ToString::to_string).collect(),
            ..Self::all(ExitStatus::Usage, ErrorReport::from_config(&error))
        }
    }
}

/// Turns the verdict of a check that has printed its findings into the command's result.
pub(crate) const fn fail_unless(has_passed: bool) -> CommandResult {
    if has_passed {
        Ok(())
    } else {
        Err(CommandError::silent(ExitStatus::CheckFailed))
    }
}

impl From<ExitStatus> for ExitCode {
    fn from(exit: ExitStatus) -> Self {
        Self::from(match exit {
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
        "a check or simulation failed, or the node panicked or did not respond",
    ),
    (2, "invalid arguments, configuration or scenario"),
    (
        3,
        "the node could not start (unusable file, key, port or name), it must restart because its \
         bind address changed, or `simulate --twice` produced different runs",
    ),
    (
        4,
        "most contact points permanently refused a node that had never been ready or met a \
         member, or a later process took over its id",
    ),
    (130, "interrupted by SIGINT while leaving"),
];

/// Formats the exit codes for the end of the help.
pub(crate) fn exit_codes_help() -> String {
    let options = textwrap::Options::new(80)
        .initial_indent("  ")
        .subsequent_indent("      ");
    let fill = |(number, meaning)| textwrap::fill(&format!("{number:<4}{meaning}"), &options);
    format!("Exit codes:\n{}", EXIT_CODES.map(fill).join("\n"))
}

/// Prints a clap error. Help and version requests count as success, and anything else as a usage
/// error.
pub(crate) fn usage(mut error: clap::Error) -> CommandResult {
    let has_key = env::args_os().any(|arg| arg.to_string_lossy().contains("PRIVATE KEY"));
    if has_key && error.use_stderr() {
        // clap would echo the argument, and the error might end up in a log.
        let report = ErrorReport::new(
            "an argument contains a private key",
            "pass a file path instead",
        );
        return Err(CommandError::usage(report));
    }
    if let Some(report) = explain_guess(&error) {
        return Err(CommandError::usage(report));
    }
    if error.use_stderr() {
        escape_context(&mut error);
        // Both clap and the option's own parser may quote the argument.
        print_stderr(mask_tokens(error.to_string().trim_end()));
        return Err(CommandError::silent(ExitStatus::Usage));
    }
    // If the terminal is gone, there is nowhere to report that.
    let _ = error.print();
    Ok(())
}

/// Escapes the arguments that clap quotes in an error.
fn escape_context(error: &mut clap::Error) {
    let escaped = error.context().filter_map(|(kind, value)| match value {
        ContextValue::String(text) => Some((kind, ContextValue::String(escape_line(text)))),
        _ => None,
    });
    for (kind, value) in escaped.collect::<Vec<_>>() {
        error.insert(kind, value);
    }
}

/// Recognises a newcomer's likely guesses, for which clap's closest spelling would be no help.
fn explain_guess(error: &clap::Error) -> Option<ErrorReport> {
    let command = env::args_os().nth(1)?;
    let command = command.to_str()?;
    let role = match command {
        "run" | "serve" | "start" | "up" => {
            let help = "run one node with `phalanx broker` or `phalanx gateway`, or a demo cluster \
                with `phalanx local`";
            return Some(ErrorReport::new(
                format!("unknown command '{command}'"),
                help,
            ));
        }
        "agent" | "broker" => Role::Broker,
        "gateway" => Role::Gateway,
        _ => return None,
    };
    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    flag.starts_with("--tls").then(|| {
        let switch = &table::TLS_ENABLED.key(role).variable;
        let help = format!("TLS is a setting; set {switch}=true and provide a certificate and key");
        ErrorReport {
            note: Some("`phalanx certs dev --help` explains how to generate them".to_owned()),
            ..ErrorReport::new(format!("unknown flag '{flag}'"), help)
        }
    })
}
