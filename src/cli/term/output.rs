//! Prints results to standard output, and problems and warnings to standard error.

use std::error::Error;
use std::future::pending;
use std::io::{self, Write};
#[cfg(unix)]
use std::os::fd::AsFd;

use clap::ValueEnum;
use comfy_table::{Cell, Row, Table, presets};
use serde::Serialize;
#[cfg(unix)]
use tokio::{io::Interest, net::unix::pipe::Sender};

use super::error::ErrorReport;
use super::escape;
use crate::term::exit::ExitStatus;
use phalanx_config::{ConfigError, Diagnostic};
use phalanx_time::ErrorChain;

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    Human,
    Json,
}

/// Prints each problem. The warnings come first, because they may explain it.
pub(crate) fn report_error(error: &ConfigError) -> ExitStatus {
    report_warnings(warnings(error));
    for report in ErrorReport::from_config(error) {
        report.print();
    }
    ExitStatus::Usage
}

/// Prints each warning on its own line.
pub(crate) fn report_warnings(warnings: &[Diagnostic]) {
    for warning in warnings {
        eprintln!("warning: {warning}");
    }
}

/// Returns the warnings that come with an error.
pub(crate) fn warnings(error: &ConfigError) -> &[Diagnostic] {
    match error {
        ConfigError::Settings { warnings, .. } => warnings,
        _ => &[],
    }
}

/// Returns an error with all its causes.
pub(crate) fn one_line(error: &dyn Error) -> String {
    ErrorChain(error).to_string()
}

/// Prints a result as text or as JSON.
pub(crate) fn print_result<T: Serialize + ?Sized>(
    format: OutputFormat,
    value: &T,
    human: impl FnOnce(&T) -> String,
) -> ExitStatus {
    match format {
        OutputFormat::Human => print(&human(value)),
        OutputFormat::Json => print_json(value),
    }
}

/// Prints a result as JSON.
pub(crate) fn print_json<T: Serialize + ?Sized>(value: &T) -> ExitStatus {
    let json = serde_json::to_string_pretty(value).expect("responses should serialize to JSON");
    print(&escape::json(&json))
}

/// Prints a result. If the reader has ended, as with `| head`, this is not a failure.
pub(crate) fn print(text: &str) -> ExitStatus {
    match writeln!(io::stdout(), "{text}") {
        Ok(()) => ExitStatus::Success,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitStatus::Success,
        Err(error) => {
            eprintln!("error: cannot write to standard output: {error}");
            ExitStatus::CheckFailed
        }
    }
}

/// Waits until standard output has no reader any more, as after `| head -1`. Otherwise, a command
/// that runs forever would notice this only when it writes. Cancel safe.
pub(crate) async fn stdout_closed() {
    #[cfg(unix)]
    if let Ok(output) = io::stdout().as_fd().try_clone_to_owned()
        && let Ok(output) = Sender::from_owned_fd_unchecked(output)
        && output.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    // A file has no reader that could end.
    pending().await
}

/// Returns a table with these columns and without lines.
pub(crate) fn table<T: Into<Cell>>(header: impl IntoIterator<Item = T>) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(header.into_iter().map(Into::into).collect::<Vec<Cell>>());
    table
}

/// Returns a table with a header, rows and no lines.
pub(crate) fn columns<R: Into<Row>>(
    header: impl Into<Row>,
    rows: impl IntoIterator<Item = R>,
) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(header).add_rows(rows);
    table.trim_fmt()
}
