//! [`Diagnostic`]: an error or a warning about a setting.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fmt, io};

use super::schema::SettingKey;
use crate::lint::unknown_keys::UnknownName;
use crate::source::origin::{FilePosition, SettingSource};

/// Error returned when the configuration can't be read or is invalid. Its message lists every
/// problem, one per line.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file could not be read.
    #[error("cannot read configuration file {}", file.display())]
    #[doc(hidden)]
    Read {
        /// The file, as an absolute path.
        file: PathBuf,
        /// The error of the system.
        #[source]
        cause: io::Error,
    },
    /// The file is not YAML.
    #[error("{}:{at}: invalid YAML: {message}", file.display())]
    #[doc(hidden)]
    Syntax {
        /// The path of the file.
        file: PathBuf,
        /// The position of the error.
        at: FilePosition,
        /// The text of the parser.
        message: String,
    },
    /// One or more settings are wrong; all of them are listed.
    #[error("{}", lines(problems))]
    #[doc(hidden)]
    Settings {
        /// The problems, at least one.
        problems: Vec<Diagnostic>,
        /// Warnings that may explain them.
        warnings: Vec<Diagnostic>,
    },
}

phalanx_time::debug_as_text! {
    ConfigError;
}

/// An error or a warning about a setting.
#[derive(Clone, Debug)]
pub struct Diagnostic {
    /// The source of the setting.
    pub source: SettingSource,
    /// The setting, or `None` for an unknown name.
    pub setting: Option<&'static SettingKey>,
    /// The problem. Secrets are masked.
    pub text: String,
    /// The remedy. It is empty if nothing needs to be done.
    pub remedy: String,
}

impl Diagnostic {
    pub(super) fn new(
        setting: Option<&'static SettingKey>,
        source: &SettingSource,
        text: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            source: source.clone(),
            setting,
            text: text.into(),
            remedy: remedy.into(),
        }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.source.is_default() {
            write!(f, "{}: ", self.source)?;
        }
        match self.setting {
            Some(key) if self.source.is_variable() => write!(f, "{}: ", key.path)?,
            Some(key) => write!(f, "{key}: ")?,
            None => {}
        }
        f.write_str(&self.text)?;
        if !self.remedy.is_empty() {
            write!(f, "; {}", self.remedy)?;
        }
        Ok(())
    }
}

fn lines(problems: &[Diagnostic]) -> String {
    let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
    lines.join("\n")
}

/// The errors and warnings so far, and the state that later checks need.
#[derive(Debug, Default)]
pub(super) struct Diagnostics {
    pub(super) errors: Vec<Diagnostic>,
    pub(super) warnings: Vec<Diagnostic>,
    /// Unknown names, which are judged once it is known whether the TLS switch is set.
    pub(super) unknown: Vec<UnknownName>,
    /// Whether every unknown name is an error.
    pub(super) denies_unknown: bool,
    /// The source of a contact point with a join token, even if another source overrides it.
    pub(super) contact_token: Option<SettingSource>,
    /// True if there is a setting only for this kind of node.
    pub(super) has_own_section: bool,
    /// A setting for the other kind of node.
    pub(super) other_section: Option<SettingSource>,
    /// Warnings about access control for the other kind of node, by the path of this node's key
    /// with the same meaning. They apply only if this node has no such setting.
    pub(super) other_access_control: BTreeMap<&'static str, Diagnostic>,
}
