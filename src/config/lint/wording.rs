//! Formats setting names in diagnostics the way the user wrote them.

use crate::schema::SettingKey;
use crate::source::origin::SettingSource;

/// Spells `key` as a variable or a path, matching the style used at `source`.
pub(crate) fn suggestion<'k>(source: &SettingSource, key: &'k SettingKey) -> &'k str {
    match source {
        SettingSource::Environment { variable } if !variable.contains('.') => &key.variable,
        _ => &key.path,
    }
}
