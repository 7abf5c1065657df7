//! [`Problem`]: an error or a warning about a setting.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fmt, io};

use super::schema::Key;
use super::source::{Position, Source};
use super::tls::Request;

/// The reason why there is no configuration. Nothing was started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file could not be read.
    #[error("cannot read the configuration file {}", file.display())]
    Read {
        /// The file, as an absolute path.
        file: PathBuf,
        /// The error of the system.
        #[source]
        cause: io::Error,
    },
    /// The file is not YAML.
    #[error("{}:{at}: not valid YAML: {message}", file.display())]
    Syntax {
        /// The path of the file.
        file: PathBuf,
        /// The place of the error.
        at: Position,
        /// The text of the parser.
        message: String,
    },
    /// One or more settings are wrong; all of them are listed.
    #[error("{}", lines(problems))]
    Settings {
        /// The problems, at least one.
        problems: Vec<Problem>,
        /// Warnings that may explain them.
        warnings: Vec<Problem>,
    },
}

/// An error or a warning about a setting.
#[derive(Clone, Debug)]
pub struct Problem {
    /// The place of the setting.
    pub place: Source,
    /// The setting, or `None` for an unknown name.
    pub setting: Option<&'static Key>,
    /// The problem. Secrets are masked.
    pub text: String,
    /// The remedy. It is empty if nothing needs to be done.
    pub remedy: String,
}

impl Problem {
    pub(super) fn new(
        setting: Option<&'static Key>,
        place: &Source,
        text: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            place: place.clone(),
            setting,
            text: text.into(),
            remedy: remedy.into(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.place.is_default() {
            write!(f, "{}: ", self.place)?;
        }
        match self.setting {
            Some(key) if self.place.is_variable() => write!(f, "{}: ", key.path)?,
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

fn lines(problems: &[Problem]) -> String {
    let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
    lines.join("\n")
}

/// The results of reading the sources.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<Problem>,
    pub(super) warnings: Vec<Problem>,
    /// Names that ask for TLS, but are not read.
    pub(super) requests: Vec<Request>,
    /// The value of each name of the switch for TLS, by the index of the name.
    pub(super) switches: BTreeMap<usize, (bool, Source)>,
    /// The place of a contact point with a join token, even if another source overrides it.
    pub(super) contact_token: Option<Source>,
    /// True if there is a setting only for this kind of node.
    pub(super) has_own: bool,
    /// A setting for the other kind of node.
    pub(super) elsewhere: Option<Source>,
}
