//! Spells the names of settings in diagnostics as the user spelled them.

use crate::schema::SettingKey;
use crate::source::origin::SettingSource;

/// Returns the name as the prefix of a message, unless the source already shows it.
pub(crate) fn name_prefix(source: &SettingSource, name: &str) -> String {
    match source {
        SettingSource::Environment { variable } if variable == name => String::new(),
        _ => format!("{name} "),
    }
}

/// Spells `key` as a variable or as a path, whichever the user wrote at `source`.
pub(crate) fn suggestion<'k>(source: &SettingSource, key: &'k SettingKey) -> &'k str {
    match source {
        SettingSource::Environment { variable } if !variable.contains('.') => &key.variable,
        _ => &key.path,
    }
}
