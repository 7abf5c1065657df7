//! Formats errors as a short cause followed by hints on separate lines.

use std::fmt;

use super::escape;
use phalanx_common::{ErrorChain, Remedy, escape_line};
use phalanx_config::schema::SettingKey;
use phalanx_config::{ConfigError, Diagnostic};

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
    /// Lines that continue the cause, such as the end of a log. Anywhere else, a line break is
    /// assumed to come from a user's text, and is escaped.
    pub(crate) excerpt: Option<String>,
    pub(crate) help: Option<String>,
    pub(crate) note: Option<String>,
    /// The setting that kept the node from starting, if known.
    pub(crate) setting: Option<&'static SettingKey>,
}

impl ErrorReport {
    pub(crate) fn new(cause: impl Into<String>, help: impl Into<String>) -> Self {
        Self {
            help: Some(help.into()),
            ..Self::from(cause.into())
        }
    }

    /// Reports a cause that is meant to span several lines.
    pub(crate) fn multiline(text: &str) -> Self {
        match text.split_once('\n') {
            Some((cause, excerpt)) => Self {
                excerpt: Some(excerpt.to_owned()),
                ..cause.into()
            },
            None => text.into(),
        }
    }

    /// Reports a library error along with its causes and remedy.
    pub(crate) fn from_error(error: &dyn Remedy) -> Self {
        Self {
            help: error.remedy(),
            ..ErrorChain(error).to_string().into()
        }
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

    /// Formats the report for a terminal, escaping whatever it quotes from a file.
    pub(crate) fn render(&self) -> String {
        let mut text = format!("error: {}", escape_line(&self.cause));
        if let Some(excerpt) = &self.excerpt {
            text += &format!("\n{}", escape::lines(excerpt, "\n"));
        }
        for (label, hint) in [("help", &self.help), ("note", &self.note)] {
            if let Some(hint) = hint {
                text += &format!("\n  {label}: {}", escape_line(hint));
            }
        }
        text
    }
}

impl fmt::Display for ErrorReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        if let Some(excerpt) = &self.excerpt {
            write!(f, "\n{excerpt}")?;
        }
        let mut hints = self.help.iter().chain(&self.note);
        hints.try_for_each(|hint| write!(f, "; {hint}"))
    }
}

impl From<String> for ErrorReport {
    fn from(cause: String) -> Self {
        Self {
            cause,
            excerpt: None,
            help: None,
            note: None,
            setting: None,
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
        Self {
            help: Some(diagnostic.remedy.clone()).filter(|remedy| !remedy.is_empty()),
            ..diagnostic.problem().into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use phalanx_node::ReloadError;
    use phalanx_trust::{CertLoadError, VerifyError};

    #[test]
    fn remedy_moves_to_its_own_line() {
        let error = ReloadError::from(CertLoadError::unusable(VerifyError::NoCertificate));
        let report = ErrorReport::from_error(&error);
        let text = report.render();
        let end = "sent no certificate\n  help: reissue the certificate to fix this";
        assert!(text.ends_with(end), "{text:?} should end with {end:?}");
        assert_eq!(report.to_string(), format!("{error:?}"));
    }
}
