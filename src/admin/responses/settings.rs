//! Response bodies for settings.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use phalanx_config::SettingEntry;

/// A setting, or one element of a list setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SettingView {
    /// The dotted key. List elements end with an index in brackets.
    pub key: String,
    /// The value, or null if unset. Secrets are masked.
    pub value: Value,
    /// Where the value came from.
    pub source: SettingSourceView,
}

/// Where a setting's value came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SettingSourceView {
    /// `default`, `file`, `environment` or `flag`.
    pub kind: String,
    /// The configuration file's path, if the value came from a file.
    pub file: Option<String>,
    /// The line number in that file, starting at 1.
    pub line: Option<usize>,
    /// The name of the environment variable or flag, if one set the value.
    pub variable: Option<String>,
}

impl From<SettingEntry> for SettingView {
    /// Converts a setting using the same JSON format as `phalanx config show`.
    fn from(entry: SettingEntry) -> Self {
        let entry = serde_json::to_value(entry).expect("a setting should serialize");
        serde_json::from_value(entry).expect("both types should have the same fields")
    }
}
