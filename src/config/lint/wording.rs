//! Spells the names of settings in diagnostics as the user spelled them.

use crate::schema::{self, SettingKey};
use crate::source::origin::SettingSource;

/// Returns the name as the prefix of a message, unless the source already shows it.
pub(crate) fn name_prefix(source: &SettingSource, name: &str) -> String {
    match source {
        SettingSource::Environment { variable } if variable == name => String::new(),
        _ => format!("{name} "),
    }
}

/// Spells `key` in the style of `name`: as a variable or as a path, and with Zeebe's or Camunda's
/// name.
pub(crate) fn suggestion(source: &SettingSource, name: &str, key: &SettingKey) -> String {
    let is_camundas = name.to_ascii_lowercase().starts_with("camunda");
    let path = key
        .aliases
        .first()
        .filter(|_| is_camundas)
        .unwrap_or(&key.path);
    match source {
        SettingSource::Environment { variable } if !variable.contains('.') => {
            schema::variable(path)
        }
        _ => path.clone(),
    }
}
