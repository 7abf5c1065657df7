//! Prepares settings for printing, with their secrets masked.

use serde::Serialize;

use super::inline_secrets;
use super::setting::Setting;
use crate::origin::SettingSource;
use crate::value::MASK;
use crate::value::kind::SettingValue;

/// One line of `phalanx config show`, representing a scalar, a list element or an empty list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SettingEntry {
    /// The dotted path, followed by an index in brackets for a list element.
    pub key: String,
    /// The value to display.
    pub value: DisplayValue,
    /// Where the value came from.
    pub source: SettingSource,
}

/// A setting's value in a form that is safe to print.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum DisplayValue {
    /// An empty list.
    EmptyList([(); 0]),
    /// A placeholder shown instead of a secret.
    Masked(&'static str),
    /// The setting is unset and has no default.
    None,
    /// A value that can be shown as is.
    Value(SettingValue),
}

impl Setting {
    pub(super) fn entries(&self) -> Vec<SettingEntry> {
        let path = &self.key.path;
        let entry = |key: String, value, source: &SettingSource| SettingEntry {
            key,
            value,
            source: source.clone(),
        };
        let is_list = self.key.spec.is_list;
        let element = |(index, (value, source)): (usize, &(SettingValue, SettingSource))| {
            let key = if is_list {
                format!("{path}[{index}]")
            } else {
                path.clone()
            };
            entry(key, self.display_value(value), source)
        };
        if self.is_set() {
            self.values.iter().enumerate().map(element).collect()
        } else if is_list {
            vec![entry(
                path.clone(),
                DisplayValue::EmptyList([]),
                &self.source,
            )]
        } else {
            vec![entry(path.clone(), DisplayValue::None, &self.source)]
        }
    }

    fn display_value(&self, value: &SettingValue) -> DisplayValue {
        let is_masked = match value {
            SettingValue::Text(text) => inline_secrets::must_mask(self.key, text),
            _ => self.key.spec.is_secret(),
        };
        if is_masked {
            DisplayValue::Masked(MASK)
        } else {
            DisplayValue::Value(value.clone())
        }
    }
}
