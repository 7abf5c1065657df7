//! [`SettingSource`]: the source of a value.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

/// The source of a value. Later ones override earlier ones: default, file, environment, flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingSource {
    /// The default of Phalanx.
    Default,
    /// The configuration file.
    File {
        /// The path of the file.
        file: Arc<Path>,
        /// The position of the value.
        at: FilePosition,
    },
    /// An environment variable.
    Environment {
        /// The name of the variable, exactly as it was set.
        variable: String,
    },
    /// A flag of the command line.
    Flag {
        /// The flag, such as `--bind`.
        flag: &'static str,
    },
}

/// A position in a text file. Both numbers count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FilePosition {
    /// The number of the line in the file.
    pub line: usize,
    /// The column, in characters.
    pub column: usize,
}

impl SettingSource {
    /// Returns the source of a value at `at` in `file`.
    pub(crate) fn file(file: &Arc<Path>, at: FilePosition) -> Self {
        Self::File {
            file: Arc::clone(file),
            at,
        }
    }

    /// Returns the source of the value of `variable`.
    pub(crate) fn environment(variable: &str) -> Self {
        Self::Environment {
            variable: variable.to_owned(),
        }
    }

    /// Returns whether the value is from a file.
    #[must_use]
    pub fn is_file(&self) -> bool {
        matches!(self, Self::File { .. })
    }

    /// Returns whether the value is from an environment variable.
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
            Self::File { file, at } => write!(f, "{}:{at}", file.display()),
            Self::Environment { variable } => write!(f, "environment variable {variable}"),
            Self::Flag { flag } => write!(f, "flag {flag}"),
        }
    }
}

impl Serialize for SettingSource {
    /// Always writes the same four fields. Those without a meaning are null.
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
