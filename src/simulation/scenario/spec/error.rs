//! The errors that loading a scenario can return.

use std::io;
use std::path::{Path, PathBuf};

use phalanx_common::{elide, escape_line};
use phalanx_config::ConfigError;

/// A line number and an error message.
pub(crate) type ScenarioLineError = (u64, String);

/// Error returned when a scenario can't be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScenarioError {
    /// The file could not be read.
    #[error("cannot read scenario {}", escape_line(&file.to_string_lossy()))]
    Read {
        /// The path to the scenario file.
        file: PathBuf,
        /// The underlying I/O error.
        #[source]
        cause: io::Error,
    },
    /// A node's settings are invalid.
    #[error(transparent)]
    Settings(#[from] ConfigError),
    /// Some other part of the file is invalid.
    #[error("{}:{line}: {}", escape_line(&file.to_string_lossy()), escape_line(message))]
    Invalid {
        /// The path to the scenario file.
        file: PathBuf,
        /// The line containing the error.
        line: u64,
        /// What is wrong and how to fix it.
        message: String,
    },
}

pub(crate) fn invalid(file: &Path, (line, message): ScenarioLineError) -> ScenarioError {
    ScenarioError::Invalid {
        file: file.to_owned(),
        line,
        message: elide(&message),
    }
}
