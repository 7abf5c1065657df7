//! Tracks where each setting's value came from.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use phalanx_common::escape_line;

/// Where a value came from. Variants are listed in order of increasing precedence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingSource {
    /// The built-in default.
    Default,
    /// The configuration file.
    File {
        /// The file's path.
        file: Arc<Path>,
        /// Where the value appears in the file.
        at: FilePosition,
    },
    /// An environment variable.
    Environment {
        /// The variable's name, exactly as it was set.
        variable: String,
    },
    /// A command-line flag.
    Flag {
        /// The flag, such as `--bind`.
        flag: &'static str,
    },
}

/// A position in a text file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FilePosition {
    /// The line number, starting at 1.
    pub line: usize,
    /// The column in characters, starting at 1.
    pub column: usize,
}

impl SettingSource {
    pub(crate) fn file(file: &Arc<Path>, at: FilePosition) -> Self {
        Self::File {
            file: Arc::clone(file),
            at,
        }
    }

    pub(crate) fn environment(variable: &str) -> Self {
        Self::Environment {
            variable: variable.to_owned(),
        }
    }

    /// Returns whether the value came from a file.
    #[must_use]
    pub fn is_file(&self) -> bool {
        matches!(self, Self::File { .. })
    }

    /// Returns whether the value came from an environment variable.
    #[must_use]
    pub fn is_variable(&self) -> bool {
        matches!(self, Self::Environment { .. })
    }

    /// Returns whether the value is the default.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::Default
    }
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { file, at } => write!(f, "{}:{at}", escape_line(&file.to_string_lossy())),
            Self::Environment { variable } => {
                write!(f, "environment variable {}", escape_line(variable))
            }
            Self::Flag { flag } => write!(f, "flag {flag}"),
        }
    }
}

impl Serialize for SettingSource {
    /// Always writes the same four fields, using null for those that don't apply.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (kind, file, line, variable) = match self {
            Self::Default => ("default", None, None, None),
            Self::File { file, at } => (
                "file",
                Some(file.display().to_string()),
                Some(at.line),
                None,
            ),
            Self::Environment { variable } => ("environment", None, None, Some(variable.as_str())),
            Self::Flag { flag } => ("flag", None, None, Some(*flag)),
        };
        let mut fields = serializer.serialize_struct("Source", 4)?;
        fields.serialize_field("kind", kind)?;
        fields.serialize_field("file", &file)?;
        fields.serialize_field("line", &line)?;
        fields.serialize_field("variable", &variable)?;
        fields.end()
    }
}

impl fmt::Display for FilePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}
