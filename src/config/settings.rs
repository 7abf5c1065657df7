//! [`Settings`]: the value of every setting, with its source.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use super::contact::{self, Contact};
use super::misplaced;
use super::parse::boolean;
use super::problem::{Findings, Problem};
use super::reader::{Form, Given};
use super::schema::{self, Key};
use super::source::Source;
use super::value::{Kind, Value, is_wildcard};
use phalanx_gossip::member::Role;
use phalanx_trust::Secret;

/// The text that is printed instead of a secret.
pub const MASK: &str = "******";
/// The longest value in an error, in characters. Longer ones are shortened.
const SHOWN_LEN_MAX: usize = 80;

/// The value of every setting of a section, in the order of the documentation. A node that was
/// configured in code has none.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    settings: Vec<Setting>,
    /// The keys that reject empty texts and are written without a value, each with its place.
    bare_keys: Vec<(&'static Key, Source)>,
}

/// A key, its value, and the source of the value.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The key.
    pub key: &'static Key,
    /// The value, or the elements of a list, each with its own source. It may be empty.
    pub values: Vec<(Value, Source)>,
    /// The source. For a list, it is that of the first element.
    pub source: Source,
}

/// A line of `phalanx config show`: a scalar, an element of a list, or an empty list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// The path with dots. An element of a list ends with its number in brackets.
    pub key: String,
    /// The value.
    pub value: Shown,
    /// The source of the value.
    pub source: Source,
}

/// A value in the form in which it is printed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Shown {
    /// A list without elements.
    EmptyList([(); 0]),
    /// A secret, which is not printed.
    Masked(&'static str),
    /// There is no value and no default.
    None,
    /// A value that is not secret.
    Value(Value),
}

impl Settings {
    /// Returns the values of a section. The environment overrides the file, and the file overrides
    /// the default.
    pub(super) fn resolve(
        section: Role,
        file: &[Given],
        environment: &[Given],
        findings: &mut Findings,
    ) -> Self {
        let mut bare_keys = Vec::new();
        let resolve = |key: &'static Key| {
            let [variable, beneath] = [environment, file].map(|layer| {
                let mut layer = layer.iter();
                layer.find(|given| given.key.path == key.path)
            });
            if let Some(variable) = variable {
                validate_override(variable, beneath, findings);
            }
            match variable.or(beneath) {
                Some(blank) if blank.is_blank() && key.rejects_blank() => {
                    bare_keys.push((key, blank.place.clone()));
                    Setting::default_of(key)
                }
                Some(blank) if blank.is_blank() => {
                    note_blank(blank, beneath, findings);
                    Setting::default_of(key)
                }
                Some(given) => Setting::new(given, findings),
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
    pub fn entries(&self) -> impl Iterator<Item = Entry> {
        self.settings.iter().flat_map(Setting::entries)
    }

    /// Returns the expected number of brokers, if it is set.
    #[must_use]
    pub fn cluster_size(&self) -> Option<u32> {
        let mut settings = self.iter();
        let size = settings.find(|setting| setting.key.path.ends_with(".clusterSize"))?;
        let size = size.is_set().then(|| size.int())?;
        u32::try_from(size).ok()
    }

    /// Returns the keys with other values in `new`, which must have the same section.
    pub(super) fn changed(&self, new: &Self) -> Vec<String> {
        let values = |setting: &Setting| -> Vec<Value> {
            let values = setting.values.iter();
            values.map(|(value, _)| value.clone()).collect()
        };
        let pairs = self.settings.iter().zip(&new.settings);
        let changed = pairs.filter(|(old, new)| values(old) != values(new));
        changed.map(|(old, _)| old.key.path.clone()).collect()
    }

    /// Returns a problem for each security setting that loses its value because `new` has only its
    /// key. A template without quotes renders a missing secret like this.
    pub(super) fn validate_reload(&self, new: &Self) -> Vec<Problem> {
        let changed = self.changed(new);
        let bare_keys = new.bare_keys.iter();
        let lost = bare_keys.filter(|(key, _)| changed.contains(&key.path));
        lost.map(|(key, place)| {
            let text = "is empty, but the running node has a value";
            let remedy = format!("give it a value. {}", removal_hint(key));
            Problem::new(Some(key), place, text, remedy)
        })
        .collect()
    }

    /// Returns these settings, but with the values of `new` for all keys that `is_taken` accepts.
    pub(super) fn with(mut self, new: &Self, is_taken: impl Fn(&str) -> bool) -> Self {
        for (held, new) in self.settings.iter_mut().zip(&new.settings) {
            if is_taken(&new.key.path) {
                held.clone_from(new);
            }
        }
        self
    }

    /// Returns the first setting whose path ends with `end`.
    pub(super) fn ending(&self, end: &str) -> &Setting {
        let found = self.iter().find(|setting| setting.key.path.ends_with(end));
        found.unwrap_or_else(|| panic!("the schema has no key that ends with {end}"))
    }
}

impl Setting {
    /// Returns the value in a source. If the value is wrong, this adds a problem and returns the
    /// default.
    fn new(given: &Given, findings: &mut Findings) -> Self {
        let Given { key, place, .. } = given;
        if let Some(text) = &given.unset {
            let remedy = if key.rejects_blank() {
                format!("give it a value. {}", removal_hint(key))
            } else {
                "set this environment variable, or write the value into the file".to_owned()
            };
            let problem = Problem::new(Some(key), place, text, remedy);
            findings.problems.push(problem);
            return Self::default_of(key);
        }
        let texts = given.texts();
        let is_for_binding = |(text, _): &(&str, &Source)| is_wildcard(text.trim());
        if key.path.ends_with("dvertisedHost") && texts.iter().any(is_for_binding) {
            // Examples in Camunda's documentation have this value.
            let text = "is ignored, because nobody can reach a wildcard address";
            let warning = Problem::new(Some(key), place, text, "");
            findings.warnings.push(warning);
            return Self::default_of(key);
        }
        let parse = |(text, place): (&str, &Source)| {
            let value = parse(key, text)
                .map_err(|(text, remedy)| Problem::new(Some(key), place, text, remedy))?;
            Ok((value, place.clone()))
        };
        match texts.into_iter().map(parse).collect() {
            Ok(values) => Self {
                key,
                values,
                source: place.clone(),
            },
            Err(problem) => {
                findings.problems.push(problem);
                Self::default_of(key)
            }
        }
    }

    fn default_of(key: &'static Key) -> Self {
        let row = key.row;
        let value = (!row.default.is_empty()).then(|| {
            row.kind
                .parse(row.default)
                .expect("defaults are of their kind")
        });
        Self {
            key,
            values: value
                .into_iter()
                .map(|value| (value, Source::Default))
                .collect(),
            source: Source::Default,
        }
    }

    /// Returns whether there is a value.
    #[must_use]
    pub fn is_set(&self) -> bool {
        !self.values.is_empty()
    }

    fn entries(&self) -> Vec<Entry> {
        let path = &self.key.path;
        let entry = |key: String, value, source: &Source| Entry {
            key,
            value,
            source: source.clone(),
        };
        let element =
            |(index, (value, source)): (usize, &(Value, Source))| match self.key.row.is_list {
                true => entry(format!("{path}[{index}]"), self.show(value), source),
                false => entry(path.clone(), self.show(value), source),
            };
        let none = match self.key.row.is_list {
            true => Shown::EmptyList([]),
            false => Shown::None,
        };
        match self.is_set() {
            true => self.values.iter().enumerate().map(element).collect(),
            false => vec![entry(path.clone(), none, &self.source)],
        }
    }

    fn show(&self, value: &Value) -> Shown {
        let is_hidden = match value {
            Value::Text(text) => misplaced::is_hidden(self.key, text),
            _ => self.key.row.is_secret,
        };
        if is_hidden {
            Shown::Masked(MASK)
        } else {
            Shown::Value(value.clone())
        }
    }
}

/// Typed access for the options. The kinds of the schema make the other cases impossible.
impl Setting {
    pub(super) fn bool(&self) -> bool {
        matches!(self.values[..], [(Value::Bool(true), _)])
    }

    /// Returns the element of `all` at the place of the word in the kind.
    pub(super) fn one_of<T, const N: usize>(&self, all: [T; N]) -> T {
        let (Kind::Choice(words), text) = (self.key.row.kind, self.text()) else {
            unreachable!("{self:?}")
        };
        let pairs = words.iter().zip(all);
        let mut chosen = pairs.filter_map(|(word, value)| (*word == text).then_some(value));
        chosen.next().expect("there is a value for each word")
    }

    pub(super) fn duration(&self) -> Duration {
        match self.values[..] {
            [(Value::Duration(duration), _)] => duration,
            _ => unreachable!("{self:?}"),
        }
    }

    pub(super) fn int(&self) -> i64 {
        match self.values[..] {
            [(Value::Int(number), _)] => number,
            _ => unreachable!("{self:?}"),
        }
    }

    pub(super) fn count(&self) -> NonZeroUsize {
        let number = usize::try_from(self.int()).ok();
        let number = number.and_then(NonZeroUsize::new);
        number.expect("the schema bounds the counts")
    }

    pub(super) fn port(&self) -> u16 {
        self.port_unless_off().expect("the schema bounds the ports")
    }

    /// Returns the port, or `None` for -1.
    pub(super) fn port_unless_off(&self) -> Option<u16> {
        u16::try_from(self.int()).ok()
    }

    pub(super) fn size(&self) -> u64 {
        match self.values[..] {
            [(Value::Size(bytes), _)] => bytes,
            _ => unreachable!("{self:?}"),
        }
    }

    /// Returns a size in memory. Sizes above the address space become the largest possible one.
    pub(super) fn bytes(&self) -> usize {
        usize::try_from(self.size()).unwrap_or(usize::MAX)
    }

    pub(super) fn secret(&self) -> Secret {
        match &self.values[..] {
            [(Value::Secret(secret), _)] => secret.clone(),
            _ => unreachable!("{self:?}"),
        }
    }

    /// Returns the text of any value. It is empty if there is none.
    pub(super) fn text(&self) -> String {
        self.texts().pop().unwrap_or_default()
    }

    pub(super) fn texts(&self) -> Vec<String> {
        let values = self.values.iter();
        values.map(|(value, _)| value.to_string()).collect()
    }

    pub(super) fn path(&self) -> PathBuf {
        self.text().into()
    }

    /// Returns the contact points, each with its source.
    pub(super) fn contacts(&self) -> impl Iterator<Item = (&Contact, &Source)> {
        self.values.iter().map(move |(value, source)| match value {
            Value::ContactPoint(contact) => (contact, source),
            _ => unreachable!("{self:?}"),
        })
    }
}

/// Adds a problem if an empty `variable` would reset a security setting of the file. If it
/// changes nothing, this adds a warning.
fn validate_override(variable: &Given, in_file: Option<&Given>, findings: &mut Findings) {
    let key = variable.key;
    let Some(place) = variable.first_empty() else {
        return;
    };
    let in_file = in_file.filter(|given| given.has_value() && !is_default(given));
    let is_lost =
        |given: &&Given| key.rejects_blank() || (has_contact_token(given) && !variable.has_value());
    if let Some(in_file) = in_file.filter(is_lost) {
        let text = format!("is empty, but overrides the value at {}", in_file.place);
        let remedy = format!(
            "give the variable a value, or unset it. {}",
            removal_hint(key)
        );
        let problem = Problem::new(Some(key), place, text, remedy);
        findings.problems.push(problem);
    } else if key.rejects_blank() {
        let text = "is empty, so it has no effect";
        let remedy = "give the variable a value, or unset it";
        let warning = Problem::new(Some(key), place, text, remedy);
        findings.warnings.push(warning);
    }
}

/// Returns whether the value is the default of its key.
fn is_default(given: &Given) -> bool {
    let default = given.key.row.default;
    !default.is_empty() && matches!(given.texts()[..], [(text, _)] if text.trim() == default)
}

/// Returns whether one of the contact points has the join token.
fn has_contact_token(given: &Given) -> bool {
    given.key.row.kind == Kind::ContactPoint
        && given.texts().iter().any(|(text, _)| text.contains('@'))
}

/// Explains how to remove a setting on purpose.
const fn removal_hint(key: &Key) -> &'static str {
    if key.is_identity_rule() {
        "To remove the rules, delete the key from the file or write []"
    } else {
        "To remove the setting, delete the key from the file"
    }
}

/// Adds a warning or a problem, because an empty value brings back the default instead of the value
/// `beneath` it in the file.
fn note_blank(blank: &Given, beneath: Option<&Given>, findings: &mut Findings) {
    let Given { key, place, .. } = blank;
    let beneath = beneath.filter(|given| !given.is_blank());
    let is_on = |given: &&Given| {
        let texts = given.texts();
        texts
            .iter()
            .any(|(text, _)| boolean(text.trim()) != Some(false))
    };
    if key.is_tls_switch()
        && let Some(beneath) = beneath.filter(is_on)
    {
        let text = format!("is empty, but {} switches TLS on", beneath.place);
        let remedy = "set the variable to true or false, or remove it";
        let problem = Problem::new(Some(key), place, text, remedy);
        findings.problems.push(problem);
    } else if beneath.is_some()
        || key.is_vital()
        || (blank.form == Form::Placeholder && key.is_security() && !key.row.default.is_empty())
        || (place.is_variable() && !key.row.default.is_empty())
    {
        let value = match key.row.default {
            "" => "no value".to_owned(),
            default => format!("its default, {default}"),
        };
        let warning = Problem::new(
            Some(key),
            place,
            format!("is empty, so the setting has {value}"),
            "",
        );
        findings.warnings.push(warning);
    }
}

/// Returns the value of `text`, or the mistake and its correction.
fn parse(key: &Key, text: &str) -> Result<Value, (String, String)> {
    if key.row.is_secret {
        return Ok(Value::Secret(text.into()));
    }
    let text = text.trim();
    if misplaced::is_text_of_file(key, text) {
        return Err((
            "this looks like the content of a file".to_owned(),
            misplaced::remedy(key),
        ));
    }
    let is_quoted = |quote| text.len() > 1 && text.starts_with(quote) && text.ends_with(quote);
    let is_rule = matches!(key.row.kind, Kind::Rule(_));
    let cause = if !is_rule && (is_quoted('"') || is_quoted('\'')) {
        "the quotes are part of the value. Write it without them".to_owned()
    } else if !is_rule && (text.contains("$(") || text.contains("${")) {
        "the variable in it was not replaced. Kubernetes needs $(NAME), \
             and the file of --config needs ${NAME}"
            .to_owned()
    } else {
        match key.row.kind.parse(text) {
            Ok(value) => return Ok(value),
            Err(cause) => cause.to_string(),
        }
    };
    let kind = key.row.kind;
    let accepted = format!("accepted: {kind}{}", kind.hint());
    Err((format!("{:?}: {cause}", shown(key, text)), accepted))
}

/// Returns `value` for an error. Secrets are masked, and long values are shortened.
fn shown(key: &Key, value: &str) -> String {
    if misplaced::is_hidden(key, value) {
        return MASK.to_owned();
    }
    let value = match key.row.kind {
        Kind::ContactPoint => contact::masked(value),
        _ => value.to_owned(),
    };
    match value.char_indices().nth(SHOWN_LEN_MAX) {
        Some((end, _)) => format!("{}...", &value[..end]),
        None => value,
    }
}
