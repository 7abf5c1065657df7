//! Prints results to standard output, and errors and warnings to standard error.
//!
//! Everything printed here is escaped, apart from line breaks. Use `escape_line` on names and paths
//! to keep them on one line too.

use std::error::Error;
use std::fmt::Display;
use std::future::pending;
use std::io::{self, Write};
#[cfg(unix)]
use std::os::fd::AsFd;

use clap::ValueEnum;
use comfy_table::{Cell, Row, Table, presets};
use serde::Serialize;
#[cfg(unix)]
use tokio::{io::Interest, net::unix::pipe::Sender};

use super::escape;
use crate::term::exit::{CommandError, CommandResult};
use phalanx_common::{ErrorChain, escape_line};
use phalanx_config::{ConfigError, Diagnostic};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    Human,
    Json,
}

/// Prints a line to standard error.
pub(crate) fn print_stderr(text: impl Display) {
    // If standard error is gone, there is nowhere to report that.
    let _ = writeln!(io::stderr(), "{}", escape::lines(&text.to_string(), "\n"));
}

pub(crate) fn print_warning(text: impl Display) {
    print_stderr(escape_line(&format!("warning: {text}")));
}

pub(crate) fn report_warnings(warnings: &[Diagnostic]) {
    for warning in warnings {
        print_warning(warning);
    }
}

/// Returns the warnings attached to an error.
pub(crate) fn warnings(error: &ConfigError) -> &[Diagnostic] {
    match error {
        ConfigError::Settings { warnings, .. } => warnings,
        _ => &[],
    }
}

/// Formats an error along with its chain of causes.
pub(crate) fn one_line(error: &dyn Error) -> String {
    ErrorChain(error).to_string()
}

/// Prints a result in the requested format.
pub(crate) fn print_result<T: Serialize + ?Sized>(
    format: OutputFormat,
    value: &T,
    human: impl FnOnce(&T) -> String,
) -> CommandResult {
    match format {
        OutputFormat::Human => print(&human(value)),
        OutputFormat::Json => print_json(value),
    }
}

pub(crate) fn print_json<T: Serialize + ?Sized>(value: &T) -> CommandResult {
    let json = serde_json::to_string_pretty(value).expect("responses should serialize to JSON");
    print_verbatim(&escape::json(&json))
}

/// Prints a result. A closed pipe, as with `| head`, doesn't count as a failure.
pub(crate) fn print(text: &str) -> CommandResult {
    print_verbatim(&escape::lines(text, "\n"))
}

/// Like [`print`], but for text that is already escaped or contains no user input. Its colours and
/// tabs are kept.
pub(crate) fn print_verbatim(text: &str) -> CommandResult {
    match writeln!(io::stdout(), "{text}") {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(CommandError::failed(format!(
            "cannot write to standard output: {error}"
        ))),
    }
}

/// Waits until standard output's reader goes away, as with `| head -1`.
///
/// Without this, a long-running command wouldn't notice until its next write. This function is
/// cancel safe.
pub(crate) async fn stdout_closed() {
    #[cfg(unix)]
    if let Ok(output) = io::stdout().as_fd().try_clone_to_owned()
        && let Ok(output) = Sender::from_owned_fd_unchecked(output)
    {
        // Waiting for `Interest::ERROR` would miss closed sockets, and closed pipes on macOS.
        while let Ok(ready) = output.ready(Interest::WRITABLE).await {
            if ready.is_write_closed() {
                return;
            }
            // Clear the readiness, so that the next wait lasts until something changes.
            let _ = output.try_io::<()>(|| Err(io::ErrorKind::WouldBlock.into()));
        }
    }
    // Output to a regular file is never closed by a reader.
    pending().await
}

/// Creates a borderless table with the given header.
pub(crate) fn table<T: Into<Cell>>(header: impl IntoIterator<Item = T>) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(header.into_iter().map(Into::into).collect::<Vec<Cell>>());
    table
}

/// Formats a header and rows as a borderless table.
pub(crate) fn columns<R: Into<Row>>(
    header: impl Into<Row>,
    rows: impl IntoIterator<Item = R>,
) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(header).add_rows(rows);
    table.trim_fmt()
}
