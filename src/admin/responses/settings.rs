//! The settings.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use phalanx_config::SettingEntry;

/// A setting, or an element of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SettingView {
    /// The key with dots. An element of a list ends with its number in brackets.
    pub key: String,
    /// The value. It is null if there is none. Secrets are masked.
    pub value: Value,
    /// The source of the value.
    pub source: SettingSourceView,
}

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SettingSourceView {
    /// `default`, `file`, `environment` or `flag`.
    pub kind: String,
    /// The file, or null.
    pub file: Option<String>,
    /// The line in the file, counted from 1.
    pub line: Option<usize>,
    /// The environment variable or the flag, or null.
    pub variable: Option<String>,
}

impl From<SettingEntry> for SettingView {
    /// Converts a setting into the form that `phalanx config show` prints.
    fn from(entry: SettingEntry) -> Self {
        let entry = serde_json::to_value(entry).expect("a setting has text keys");
        serde_json::from_value(entry).expect("the two have the same fields")
    }
}
