//! [`ResolvedSettings`]: the value of every setting, with its source.

use serde::Serialize;

use super::schema::{self, Setting, SettingKey};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::lint::inline_secrets;
use crate::source::origin::SettingSource;
use crate::source::reader::RawSettingValue;
use crate::value::kind::{SettingValue, ValueKind, is_wildcard};
use crate::value::parse::boolean;
use crate::value::{MASK, contact_point};
use phalanx_gossip::member::Role;

/// The longest value in an error, in characters. Longer ones are shortened.
const SHOWN_LEN_MAX: usize = 80;

/// The value of every setting of a section, in the order of the documentation. A node that was
/// configured in code has none.
#[derive(Clone, Debug, Default)]
pub struct ResolvedSettings {
    settings: Vec<Setting>,
    /// The keys that guard access and are written without a value, each with its source.
    bare_keys: Vec<(&'static SettingKey, SettingSource)>,
}

/// A line of `phalanx config show`: a scalar, an element of a list, or an empty list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SettingEntry {
    /// The path with dots. An element of a list ends with its number in brackets.
    pub key: String,
    /// The value in the form in which it is shown.
    pub value: DisplayValue,
    /// The source of the value.
    pub source: SettingSource,
}

/// A value in the form in which it is printed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum DisplayValue {
    /// A list without elements.
    EmptyList([(); 0]),
    /// A secret, which is not printed.
    Masked(&'static str),
    /// There is no value and no default.
    None,
    /// A value that is not secret.
    Value(SettingValue),
}

impl ResolvedSettings {
    /// Returns the values of a section. The environment overrides the file, and the file overrides
    /// the default.
    pub(super) fn resolve(
        section: Role,
        file: &[RawSettingValue],
        environment: &[RawSettingValue],
        diagnostics: &mut Diagnostics,
    ) -> Self {
        let mut bare_keys = Vec::new();
        let resolve = |key: &'static SettingKey| {
            let [variable, in_file] =
                [environment, file].map(|layer| layer.iter().find(|raw| raw.key.path == key.path));
            if let Some(variable) = variable {
                validate_override(variable, in_file, diagnostics);
            }
            match variable.or(in_file) {
                Some(blank) if blank.is_blank() && key.guards_access() => {
                    // An empty variable has its own warning.
                    if variable.is_none() {
                        let remedy = format!("give it a value. {}", removal_hint(key));
                        let text = "is empty, so it has no effect";
                        let warning = Diagnostic::new(Some(key), &blank.source, text, remedy);
                        diagnostics.warnings.push(warning);
                    }
                    bare_keys.push((key, blank.source.clone()));
                    Setting::default_of(key)
                }
                Some(blank) if blank.is_blank() => {
                    check_blank(blank, in_file, diagnostics);
                    Setting::default_of(key)
                }
                Some(raw) => Setting::new(raw, diagnostics),
                None => Setting::default_of(key),
            }
        };
        let settings = schema::keys_of(section).map(resolve).collect();
        Self {
            settings,
            bare_keys,
        }
    }

    /// Returns all settings.
    pub fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.settings.iter()
    }

    /// Returns all settings so that they can be printed, with a line for each element of a list.
    pub fn entries(&self) -> impl Iterator<Item = SettingEntry> {
        self.settings.iter().flat_map(Setting::entries)
    }

    /// Returns the expected number of brokers, if it is set.
    #[must_use]
    pub fn cluster_size(&self) -> Option<u32> {
        let size = self
            .iter()
            .find(|setting| setting.key.path.ends_with(".clusterSize"))?;
        let size = size.is_set().then(|| size.int())?;
        u32::try_from(size).ok()
    }

    /// Returns the keys with other values in `new`, which must have the same section.
    pub(super) fn changed(&self, new: &Self) -> Vec<String> {
        let values = |setting: &Setting| -> Vec<SettingValue> {
            setting
                .values
                .iter()
                .map(|(value, _)| value.clone())
                .collect()
        };
        self.settings
            .iter()
            .zip(&new.settings)
            .filter(|(old, new)| values(old) != values(new))
            .map(|(old, _)| old.key.path.clone())
            .collect()
    }

    /// Returns a problem for each security setting that loses its value because `new` has only its
    /// key. A template without quotes renders a missing secret like this.
    pub(super) fn validate_reload(&self, new: &Self) -> Vec<Diagnostic> {
        let changed = self.changed(new);
        new.bare_keys
            .iter()
            .filter(|(key, _)| changed.contains(&key.path))
            .map(|(key, source)| {
                let text = "is empty, but the running node has a value";
                let remedy = format!("give it a value. {}", removal_hint(key));
                Diagnostic::new(Some(key), source, text, remedy)
            })
            .collect()
    }

    /// Returns these settings, but with the values of `new` for all keys that `is_selected`
    /// accepts.
    pub(super) fn with_values_from(
        mut self,
        new: &Self,
        is_selected: impl Fn(&str) -> bool,
    ) -> Self {
        for (current, new) in self.settings.iter_mut().zip(&new.settings) {
            if is_selected(&new.key.path) {
                current.clone_from(new);
            }
        }
        self
    }

    /// Returns the first setting whose path ends with `suffix`.
    pub(super) fn by_suffix(&self, suffix: &str) -> &Setting {
        let found = self
            .iter()
            .find(|setting| setting.key.path.ends_with(suffix));
        found.unwrap_or_else(|| panic!("the schema has no key that ends with {suffix}"))
    }
}

impl Setting {
    /// Returns the value in a source. If the value is wrong, this adds a problem and returns the
    /// default.
    fn new(raw: &RawSettingValue, diagnostics: &mut Diagnostics) -> Self {
        let RawSettingValue { key, source, .. } = raw;
        if let Some(text) = &raw.unset {
            let remedy = if key.guards_access() {
                format!("give it a value. {}", removal_hint(key))
            } else {
                "set this environment variable, or write the value into the file".to_owned()
            };
            let error = Diagnostic::new(Some(key), source, text, remedy);
            diagnostics.errors.push(error);
            return Self::default_of(key);
        }
        let texts = raw.texts();
        let is_for_binding = |(text, _): &(&str, &SettingSource)| is_wildcard(text.trim());
        if key.path.ends_with("dvertisedHost") && texts.iter().any(is_for_binding) {
            // Examples in Camunda's documentation have this value.
            let text = "is ignored, because nobody can reach a wildcard address";
            let warning = Diagnostic::new(Some(key), source, text, "");
            diagnostics.warnings.push(warning);
            return Self::default_of(key);
        }
        for (text, source) in &texts {
            diagnostics
                .warnings
                .extend(missing_unit_warning(key, text.trim(), source));
        }
        let parse = |(text, source): (&str, &SettingSource)| {
            let value = parse(key, text)
                .map_err(|(text, remedy)| Diagnostic::new(Some(key), source, text, remedy))?;
            Ok((value, source.clone()))
        };
        match texts.into_iter().map(parse).collect() {
            Ok(values) => Self {
                key,
                values,
                source: source.clone(),
            },
            Err(error) => {
                diagnostics.errors.push(error);
                Self::default_of(key)
            }
        }
    }

    fn default_of(key: &'static SettingKey) -> Self {
        let spec = key.spec;
        let value = (!spec.default.is_empty()).then(|| {
            spec.kind
                .parse(spec.default)
                .expect("defaults are of their kind")
        });
        Self {
            key,
            values: value
                .into_iter()
                .map(|value| (value, SettingSource::Default))
                .collect(),
            source: SettingSource::Default,
        }
    }

    fn entries(&self) -> Vec<SettingEntry> {
        let path = &self.key.path;
        let entry = |key: String, value, source: &SettingSource| SettingEntry {
            key,
            value,
            source: source.clone(),
        };
        let element = |(index, (value, source)): (usize, &(SettingValue, SettingSource))| {
            if self.key.spec.is_list {
                entry(
                    format!("{path}[{index}]"),
                    self.display_value(value),
                    source,
                )
            } else {
                entry(path.clone(), self.display_value(value), source)
            }
        };
        let none = if self.key.spec.is_list {
            DisplayValue::EmptyList([])
        } else {
            DisplayValue::None
        };
        if self.is_set() {
            self.values.iter().enumerate().map(element).collect()
        } else {
            vec![entry(path.clone(), none, &self.source)]
        }
    }

    fn display_value(&self, value: &SettingValue) -> DisplayValue {
        let is_masked = match value {
            SettingValue::Text(text) => inline_secrets::must_mask(self.key, text),
            _ => self.key.spec.is_secret,
        };
        if is_masked {
            DisplayValue::Masked(MASK)
        } else {
            DisplayValue::Value(value.clone())
        }
    }
}

/// Adds a problem if an empty `variable` would reset a security setting of the file. If it
/// changes nothing, this adds a warning.
fn validate_override(
    variable: &RawSettingValue,
    in_file: Option<&RawSettingValue>,
    diagnostics: &mut Diagnostics,
) {
    let key = variable.key;
    let Some(source) = variable.first_empty() else {
        return;
    };
    let in_file = in_file.filter(|raw| raw.has_value() && !is_default(raw));
    let is_lost = |raw: &&RawSettingValue| {
        key.guards_access() || (has_contact_token(raw) && !variable.has_value())
    };
    if let Some(in_file) = in_file.filter(is_lost) {
        let text = format!("is empty, but overrides the value at {}", in_file.source);
        let remedy = format!(
            "give the variable a value, or unset it. {}",
            removal_hint(key)
        );
        let error = Diagnostic::new(Some(key), source, text, remedy);
        diagnostics.errors.push(error);
    } else if key.guards_access() {
        let text = "is empty, so it has no effect";
        let remedy = "give the variable a value, or unset it";
        let warning = Diagnostic::new(Some(key), source, text, remedy);
        diagnostics.warnings.push(warning);
    }
}

/// Returns whether the value is the default of its key.
fn is_default(raw: &RawSettingValue) -> bool {
    matches!(raw.texts()[..], [(text, _)] if raw.key.is_default(text))
}

/// Returns whether one of the contact points has the join token.
fn has_contact_token(raw: &RawSettingValue) -> bool {
    raw.key.spec.kind == ValueKind::ContactPoint
        && raw.texts().iter().any(|(text, _)| text.contains('@'))
}

/// Explains how to remove a setting on purpose.
const fn removal_hint(key: &SettingKey) -> &'static str {
    if key.is_identity_rule() {
        "To remove the rules, delete the key from the file or write []"
    } else {
        "To remove the setting, delete the key from the file"
    }
}

/// Adds a warning or a problem, because an empty value brings back the default instead of the value
/// `in_file`.
fn check_blank(
    blank: &RawSettingValue,
    in_file: Option<&RawSettingValue>,
    diagnostics: &mut Diagnostics,
) {
    let RawSettingValue { key, source, .. } = blank;
    let in_file = in_file.filter(|raw| !raw.is_blank());
    let is_on = |raw: &&RawSettingValue| {
        let texts = raw.texts();
        texts
            .iter()
            .any(|(text, _)| boolean(text.trim()) != Some(false))
    };
    if key.is_tls_switch()
        && let Some(in_file) = in_file.filter(is_on)
    {
        let text = format!("is empty, but {} switches TLS on", in_file.source);
        let remedy = "set the variable to true or false, or remove it";
        let error = Diagnostic::new(Some(key), source, text, remedy);
        diagnostics.errors.push(error);
    } else if in_file.is_some()
        || key.requires_placeholder_value()
        || (source.is_variable() && !key.spec.default.is_empty())
    {
        let value = match key.spec.default {
            "" => "no value".to_owned(),
            default => format!("its default, {default}"),
        };
        let warning = Diagnostic::new(
            Some(key),
            source,
            format!("is empty, so the setting has {value}"),
            "",
        );
        diagnostics.warnings.push(warning);
    }
}

/// Warns of a duration without a unit that is far below the default, because seconds were probably
/// meant.
fn missing_unit_warning(
    key: &'static SettingKey,
    text: &str,
    source: &SettingSource,
) -> Option<Diagnostic> {
    let number = text.parse::<u32>().ok().filter(|number| *number > 0)?;
    let parse = |text| match key.spec.kind.parse(text) {
        Ok(SettingValue::Duration(duration)) => Some(duration),
        _ => None,
    };
    (parse(text)? * 10 < parse(key.spec.default)?).then(|| {
        let text = format!("{number} has no unit, so it means {number} milliseconds");
        let remedy = format!("write {number}s for seconds, or {number}ms");
        Diagnostic::new(Some(key), source, text, remedy)
    })
}

/// Parses `text`. An error has the message and the remedy.
fn parse(key: &SettingKey, text: &str) -> Result<SettingValue, (String, String)> {
    if key.spec.is_secret {
        return Ok(SettingValue::Secret(text.into()));
    }
    let text = text.trim();
    if inline_secrets::is_file_content(key, text) {
        return Err((
            "this looks like the content of a file".to_owned(),
            inline_secrets::remedy(key),
        ));
    }
    let is_quoted = |quote| text.len() > 1 && text.starts_with(quote) && text.ends_with(quote);
    let is_rule = matches!(key.spec.kind, ValueKind::IdentityRule(_));
    let cause = if !is_rule && (is_quoted('"') || is_quoted('\'')) {
        "the quotes are part of the value. Write it without them".to_owned()
    } else if !is_rule && (text.contains("$(") || text.contains("${")) {
        "the variable in it was not replaced. Kubernetes needs $(NAME), \
             and the file of --config needs ${NAME}"
            .to_owned()
    } else {
        match key.spec.kind.parse(text) {
            Ok(value) => return Ok(value),
            Err(cause) => cause.to_string(),
        }
    };
    let kind = key.spec.kind;
    let accepted = format!("accepted: {kind}{}", kind.hint());
    Err((
        format!("{:?}: {cause}", for_error_message(key, text)),
        accepted,
    ))
}

/// Returns `value` for an error. Secrets are masked, and long values are shortened.
fn for_error_message(key: &SettingKey, value: &str) -> String {
    if inline_secrets::must_mask(key, value) {
        return MASK.to_owned();
    }
    let value = match key.spec.kind {
        ValueKind::ContactPoint => contact_point::masked(value),
        _ => value.to_owned(),
    };
    match value.char_indices().nth(SHOWN_LEN_MAX) {
        Some((suffix, _)) => format!("{}...", &value[..suffix]),
        None => value,
    }
}
