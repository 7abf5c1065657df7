//! Formats errors as a short cause followed by hints on separate lines.

use std::fmt;

use phalanx_config::{ConfigError, Diagnostic};
use phalanx_trust::CertLoadError;

/// An error as shown to the user:
///
/// ```text
/// error: what went wrong
///   help: how to fix it
///   note: where to look
/// ```
///
/// `Display` puts the same parts on a single line, for JSON and for use inside other messages.
#[derive(Clone, Debug)]
pub(crate) struct ErrorReport {
    pub(crate) cause: String,
    pub(crate) help: Option<String>,
    pub(crate) note: Option<String>,
}

impl ErrorReport {
    pub(crate) fn new(cause: impl Into<String>, help: impl Into<String>) -> Self {
        Self {
            help: Some(help.into()),
            ..Self::from(cause.into())
        }
    }

    /// Splits a library error message of the form `cause; remedy` into its parts.
    pub(crate) fn split(text: &str, remedy: Option<&str>) -> Self {
        let Some(remedy) = remedy.filter(|remedy| !remedy.is_empty()) else {
            return text.into();
        };
        let cause = text.strip_suffix(&format!("; {remedy}"));
        Self::new(cause.unwrap_or(text), remedy)
    }

    /// Returns one report for each problem in the configuration.
    pub(crate) fn from_config(error: &ConfigError) -> Vec<Self> {
        match error {
            ConfigError::Settings { problems, .. } => problems.iter().map(Self::from).collect(),
            ConfigError::Read { cause, .. } => {
                vec![Self::new(format!("{error}: {cause}"), "check --config")]
            }
            other => vec![other.to_string().into()],
        }
    }

    /// Formats the report for a terminal.
    pub(crate) fn render(&self) -> String {
        let mut text = format!("error: {}", self.cause);
        for (label, hint) in [("help", &self.help), ("note", &self.note)] {
            if let Some(hint) = hint {
                text += &format!("\n  {label}: {hint}");
            }
        }
        text
    }

    /// Prints the report to standard error.
    pub(crate) fn print(&self) {
        eprintln!("{}", self.render());
    }
}

impl fmt::Display for ErrorReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        let mut hints = self.help.iter().chain(&self.note);
        hints.try_for_each(|hint| write!(f, "; {hint}"))
    }
}

impl From<String> for ErrorReport {
    fn from(cause: String) -> Self {
        Self {
            cause,
            help: None,
            note: None,
        }
    }
}

impl From<&str> for ErrorReport {
    fn from(cause: &str) -> Self {
        cause.to_owned().into()
    }
}

impl From<&Diagnostic> for ErrorReport {
    fn from(diagnostic: &Diagnostic) -> Self {
        Self::split(&diagnostic.to_string(), Some(&diagnostic.remedy))
    }
}

impl From<&CertLoadError> for ErrorReport {
    fn from(error: &CertLoadError) -> Self {
        Self::split(&format!("{error:?}"), error.remedy().as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_moves_to_its_own_line() {
        let text = "`a; b` is invalid; remove it; or quote it";
        let report = ErrorReport::split(text, Some("remove it; or quote it"));
        let rendered = "error: `a; b` is invalid\n  help: remove it; or quote it";
        assert_eq!(report.render(), rendered);
        assert_eq!(report.to_string(), text);
        assert_eq!(ErrorReport::split("a; b", Some("")).render(), "error: a; b");
    }
}
