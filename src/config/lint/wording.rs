//! Spells the names of settings in diagnostics as the user spelled them.

use crate::schema::{self, SettingKey};
use crate::source::origin::SettingSource;

/// Returns the name as the start of a text, unless the place already has it.
pub(crate) fn name_prefix(source: &SettingSource, name: &str) -> String {
    match source {
        SettingSource::Environment { variable } if variable == name => String::new(),
        _ => format!("{name} "),
    }
}

/// Returns a variable for a variable, a key for a key, and Camunda's name for one of Camunda's.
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
