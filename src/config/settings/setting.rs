//! One setting's parsed value.

use crate::origin::SettingSource;
use crate::schema::SettingKey;
use crate::value::kind::SettingValue;

/// A key together with its parsed value and where that value came from.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The key's definition in the schema.
    pub key: &'static SettingKey,
    /// The value or list elements, each with its own source. Empty if the setting has no value.
    pub values: Vec<(SettingValue, SettingSource)>,
    /// Where the value came from. For a list, this is the first element's source.
    pub source: SettingSource,
}

impl Setting {
    pub(super) fn default_of(key: &'static SettingKey) -> Self {
        let parse = |text| key.spec.kind.parse(text).expect("defaults are valid");
        let value = (!key.default.is_empty()).then(|| (parse(key.default), SettingSource::Default));
        Self {
            key,
            values: value.into_iter().collect(),
            source: SettingSource::Default,
        }
    }

    /// Returns whether the setting has a value, which may be its default.
    #[must_use]
    pub fn is_set(&self) -> bool {
        !self.values.is_empty()
    }

    /// Returns the name under which the user configured this setting. If they didn't, the name is
    /// spelt in the same style as `context`.
    pub(crate) fn name(&self, context: &SettingSource) -> &str {
        match &self.source {
            SettingSource::Default => self.key.spelled_like(context),
            SettingSource::File { .. } => &self.key.path,
            SettingSource::Environment { variable } => variable,
            SettingSource::Flag { flag } => flag,
        }
    }

    /// Returns whether the setting was configured, rather than left at its default.
    pub(crate) fn is_explicit(&self) -> bool {
        !self.source.is_default()
    }

    /// Returns whether the value is the default, whether or not it was written out.
    pub(crate) fn has_default_value(&self) -> bool {
        self.values().eq(Self::default_of(self.key).values())
    }

    /// Returns whether `text` is a way to write the value, or one of the list's elements.
    pub(crate) fn has_value(&self, text: &str) -> bool {
        let parsed = self.key.spec.kind.parse(text);
        parsed.is_ok_and(|parsed| self.values().any(|value| *value == parsed))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &SettingValue> {
        self.values.iter().map(|(value, _)| value)
    }
}
