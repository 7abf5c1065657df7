//! [`ConfigSourceReader`]: finds the keys of a section in a file or in an environment.
//!
//! It follows Spring's relaxed binding. Case, dots, dashes and underscores are ignored. Numbered
//! names are the elements of a list.

use std::collections::BTreeMap;

use super::flatten;
use super::origin::{FilePosition, SettingSource};
use super::placeholder::{EnvVars, PlaceholderResolver};
use super::yaml::YamlNode;
use crate::diagnostic::{Diagnostic, Diagnostics, UnreadTlsRequest};
use crate::lint::unknown_keys::check_java_options;
use crate::lint::wording::name_prefix;
use crate::schema::{self, SettingKey};
use crate::value::kind::ValueKind;
use crate::value::parse;
use phalanx_gossip::member::Role;
use phalanx_trust::is_inline_pem_or_der;

/// The unparsed value of a key in one source.
#[derive(Clone, Debug)]
pub(crate) struct RawSettingValue {
    pub(crate) key: &'static SettingKey,
    /// See [`schema::SettingKeySpelling::rank`].
    rank: usize,
    pub(crate) source: SettingSource,
    /// The whole text under `None`, or the elements of a list by their numbers, each with its
    /// source.
    texts: BTreeMap<Option<usize>, (String, SettingSource)>,
    /// The error for a value that is missing, such as an empty placeholder. It is only reported if
    /// no other source overrides the value.
    pub(crate) unset: Option<String>,
    pub(crate) syntax: ValueSyntax,
}

/// The way in which a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueSyntax {
    /// `[]`.
    EmptyList,
    /// A key of YAML or JSON without a value.
    Null,
    /// A scalar of YAML or JSON.
    Scalar,
    /// An environment variable.
    Variable,
}

impl RawSettingValue {
    /// Returns whether the value is empty. An empty list is a value, but for identity rules it must
    /// be written as `[]`.
    pub(crate) fn is_blank(&self) -> bool {
        let can_be_blank = if self.key.is_identity_rule() {
            self.syntax != ValueSyntax::EmptyList
        } else {
            !self.key.spec.is_list
        };
        can_be_blank && !self.has_value()
    }

    /// Returns whether there is a text, or a placeholder that should have had one.
    pub(crate) fn has_value(&self) -> bool {
        self.unset.is_some() || self.texts().iter().any(|(text, _)| !text.trim().is_empty())
    }

    /// Returns the source of an empty value, or of the first empty element of a list.
    pub(crate) fn first_empty(&self) -> Option<&SettingSource> {
        if self.syntax == ValueSyntax::EmptyList || self.unset.is_some() {
            return None;
        }
        if !self.has_value() {
            return Some(&self.source);
        }
        let (_, source) = self
            .texts
            .values()
            .find(|(text, _)| text.trim().is_empty())?;
        Some(source)
    }

    /// Returns the text of a scalar, or the elements of a list. The list may be one text.
    pub(crate) fn texts(&self) -> Vec<(&str, &SettingSource)> {
        let mut texts = Vec::new();
        for (index, (text, source)) in &self.texts {
            if !self.key.spec.is_list {
                texts.push((text.as_str(), source));
                continue;
            }
            // Rules and tokens may have commas. The lines of a private key must stay together, so
            // that it is recognised and masked.
            let is_contact = self.key.spec.kind == ValueKind::ContactPoint && !text.contains('@');
            // A file has its own syntax for lists. A split `.*,prod` would match all names.
            let is_one_rule = self.key.is_identity_rule() && self.syntax != ValueSyntax::Variable;
            let is_one =
                is_inline_pem_or_der(text) || is_one_rule || (index.is_some() && !is_contact);
            let separators = if is_one { &[][..] } else { &[',', '\n'] };
            let items = text
                .split(separators)
                .map(str::trim)
                .filter(|item| !item.is_empty());
            texts.extend(items.map(|item| (item, source)));
        }
        texts
    }

    /// Returns the first missing number of a list.
    fn gap(&self) -> Option<usize> {
        let mut gaps = self
            .texts
            .keys()
            .flatten()
            .enumerate()
            .filter(|(expected, index)| expected != *index);
        Some(gaps.next()?.0)
    }
}

/// Returns the values of `overrides`, and those of `base` for all other keys.
pub(crate) fn overlay(
    mut overrides: Vec<RawSettingValue>,
    base: Vec<RawSettingValue>,
) -> Vec<RawSettingValue> {
    for raw in base {
        match overrides
            .iter_mut()
            .find(|own| own.key.path == raw.key.path)
        {
            Some(own) if own.is_blank() => *own = raw,
            Some(_) => {}
            None => overrides.push(raw),
        }
    }
    overrides
}

/// Returns the values in the environment.
pub(crate) fn read_variables(
    variables: &EnvVars,
    section: Role,
    diagnostics: &mut Diagnostics,
) -> Vec<RawSettingValue> {
    check_java_options(variables, section, diagnostics);
    let mut reader = ConfigSourceReader::new(section, None, diagnostics);
    let mut variables: Vec<_> = variables
        .iter()
        .filter(|(name, _)| !is_service_link(name))
        .collect();
    // Of several spellings, the one with the fewest underscores wins.
    variables.sort_by_key(|(name, _)| name.len());
    for (name, value) in variables {
        let source = SettingSource::environment(name);
        reader.read_entry(name, value, ValueSyntax::Variable, source.clone(), &source);
    }
    reader.finish()
}

/// A setting from a flag of the command line.
#[derive(Clone, Debug)]
pub struct FlagValue {
    /// The flag, such as `--bind`.
    pub flag: &'static str,
    /// The key with dots, such as `zeebe.broker.cluster.nodeId`.
    pub key: String,
    /// The value, in the syntax of an environment variable.
    pub value: String,
}

/// Returns the values of the flags.
pub(crate) fn read_flags(
    flags: &[FlagValue],
    section: Role,
    diagnostics: &mut Diagnostics,
) -> Vec<RawSettingValue> {
    let mut reader = ConfigSourceReader::new(section, None, diagnostics);
    for FlagValue { flag, key, value } in flags {
        let source = SettingSource::Flag { flag };
        reader.read_entry(key, value, ValueSyntax::Variable, source.clone(), &source);
    }
    reader.finish()
}

/// Returns whether Kubernetes has made this variable for a service, such as
/// `MANAGEMENT_SERVER_SERVICE_HOST` or `ZEEBE_GATEWAY_PORT_26500_TCP`.
fn is_service_link(name: &str) -> bool {
    let has_port = name.split_once("_PORT_").is_some_and(|(_, rest)| {
        let port = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        port.len() < rest.len()
            && ["_TCP", "_UDP", "_SCTP"]
                .iter()
                .any(|it| port.starts_with(it))
    });
    has_port || name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT")
}

pub(crate) struct ConfigSourceReader<'a> {
    section: Role,
    /// The values for placeholders, or `None` for variables.
    placeholders: Option<&'a PlaceholderResolver<'a>>,
    diagnostics: &'a mut Diagnostics,
    values: Vec<RawSettingValue>,
    /// See [`Diagnostics::tls_switches`].
    tls_switches: BTreeMap<usize, (bool, SettingSource)>,
}

impl<'a> ConfigSourceReader<'a> {
    pub(crate) fn new(
        section: Role,
        placeholders: Option<&'a PlaceholderResolver<'a>>,
        diagnostics: &'a mut Diagnostics,
    ) -> Self {
        Self {
            section,
            placeholders,
            diagnostics,
            values: Vec::new(),
            tls_switches: BTreeMap::new(),
        }
    }

    /// Returns the values in a tree. `source_at` returns the source of a position.
    pub(crate) fn read_tree(
        mut self,
        root: &YamlNode,
        source_at: impl Fn(FilePosition) -> SettingSource,
    ) -> Vec<RawSettingValue> {
        for leaf in flatten::leaves(root) {
            let path = &leaf.path;
            let value_source = source_at(leaf.at);
            if !flatten::is_section(path) {
                let syntax = if leaf.is_empty_list {
                    ValueSyntax::EmptyList
                } else if leaf.is_null {
                    ValueSyntax::Null
                } else {
                    ValueSyntax::Scalar
                };
                self.read_entry(
                    path,
                    leaf.text,
                    syntax,
                    value_source,
                    &source_at(leaf.name_at),
                );
            } else if !leaf.text.is_empty() {
                let name = if path.is_empty() { "the file" } else { path };
                let text = format!("{name} needs further keys, not a value");
                let error = Diagnostic::new(None, &value_source, text, "write key: value");
                self.diagnostics.errors.push(error);
            }
        }
        self.finish()
    }

    /// Reads the text at `source` with the name at `name_source`.
    fn read_entry(
        &mut self,
        name: &str,
        text: &str,
        mut syntax: ValueSyntax,
        source: SettingSource,
        name_source: &SettingSource,
    ) {
        let found = schema::find(name, self.section);
        let guards_access = found.is_some_and(|found| found.key.guards_access());
        let expanded = match self.placeholders {
            Some(placeholders) if guards_access => placeholders.expand_non_empty(text),
            Some(placeholders) => placeholders.expand(text),
            None => Ok(text.to_owned()),
        };
        let Some(found) = found.filter(|found| found.key.is_read_by(self.section)) else {
            // Without its variables, it is unknown whether the value asks for something.
            let value = expanded.unwrap_or_else(|placeholder| placeholder);
            if let Some(other) = found {
                let typo = UnreadTlsRequest::detect(name, &value, name_source, self.section);
                self.diagnostics.tls_requests.extend(typo);
                self.diagnostics.other_section.get_or_insert(source);
                self.diagnostics.check_other_role_key(
                    other.key,
                    name,
                    &value,
                    name_source,
                    self.section,
                );
            } else {
                self.diagnostics
                    .check_unknown_key(name, &value, name_source, self.section);
            }
            return;
        };
        let key = found.key;
        self.diagnostics.has_own_section |= key.section.is_some();
        if key.spec.is_foreign {
            let name = name_prefix(&source, name);
            let text = format!("{name}belongs to Zeebe, and Phalanx ignores it");
            let warning = Diagnostic::new(None, &source, text, "");
            return self.diagnostics.warnings.push(warning);
        }
        if key.spec.kind == ValueKind::ContactPoint
            && expanded.as_deref().unwrap_or(text).contains('@')
        {
            self.diagnostics.contact_token = Some(source.clone());
        }
        let (mut text, mut unset) = match expanded {
            // Otherwise, all brokers would be node 0, and TLS would be off.
            Ok(blank)
                if blank.trim().is_empty()
                    && text.contains("${")
                    && key.requires_placeholder_value() =>
            {
                (blank, Some(text.to_owned()))
            }
            Ok(text) => (text, None),
            Err(placeholder) => (String::new(), Some(placeholder)),
        };
        if key.is_identity_rule() && unset.is_none() {
            match found.index {
                None if syntax == ValueSyntax::Variable && text.trim() == "[]" => {
                    text.clear();
                    syntax = ValueSyntax::EmptyList;
                }
                Some(index) if syntax != ValueSyntax::Variable && text.trim().is_empty() => {
                    unset = Some(format!("element {index}"));
                }
                _ => {}
            }
        }
        let mut unset = unset.map(|missing| format!("{missing} has no value"));
        let is_intended =
            syntax == ValueSyntax::Null || (syntax == ValueSyntax::EmptyList && key.spec.is_list);
        if guards_access && source.is_file() && !is_intended && text.trim().is_empty() {
            unset.get_or_insert_with(|| "is empty".to_owned());
        }
        if key.is_tls_switch()
            && let Some(is_on) = parse::boolean(text.trim())
        {
            let switch = (is_on, source.clone());
            self.tls_switches.entry(found.rank).or_insert(switch);
        }
        self.add(RawSettingValue {
            key,
            rank: found.rank,
            texts: BTreeMap::from([(found.index, (text, source.clone()))]),
            unset,
            syntax,
            source,
        });
    }

    /// Adds an element to its list, or a value. Of two names for one key, the one with the lower
    /// rank wins, unless its value is empty.
    fn add(&mut self, raw: RawSettingValue) {
        let key = raw.key;
        let Some(existing) = self
            .values
            .iter_mut()
            .find(|existing| existing.key.path == key.path)
        else {
            return self.values.push(raw);
        };
        let is_new = |index: &Option<usize>| index.is_some() && !existing.texts.contains_key(index);
        let is_next = existing.rank == raw.rank
            && !existing.texts.contains_key(&None)
            && raw.texts.keys().all(is_new);
        if is_next {
            existing.texts.extend(raw.texts);
            existing.unset = existing.unset.take().or(raw.unset);
            return;
        }
        let rank = |raw: &RawSettingValue| (raw.is_blank(), raw.rank);
        let mut loser = raw;
        if rank(&loser) < rank(existing) {
            std::mem::swap(existing, &mut loser);
        }
        let is_reported = key.guards_access() && loser.syntax == ValueSyntax::Variable;
        if loser.is_blank() && !is_reported {
            return;
        }
        let winner = &existing.source;
        // Two spellings of the same name in one file are a mistake.
        if loser.rank == existing.rank && winner.is_file() {
            let text = format!("{} also sets it", loser.source);
            let error = Diagnostic::new(Some(key), winner, text, "remove one of them");
            self.diagnostics.errors.push(error);
        } else {
            let text = format!("is ignored, because {winner} sets the same key");
            let warning = Diagnostic::new(Some(key), &loser.source, text, "");
            self.diagnostics.warnings.push(warning);
        }
    }

    /// Returns the value of each key in the source.
    pub(crate) fn finish(self) -> Vec<RawSettingValue> {
        self.diagnostics.tls_switches.extend(self.tls_switches);
        for raw in &self.values {
            if let Some(gap) = raw.gap() {
                let remedy = format!(
                    "number the elements from 0 without a gap, or use {} with commas",
                    raw.key.variable
                );
                let text = format!("element {gap} is missing");
                let error = Diagnostic::new(Some(raw.key), &raw.source, text, remedy);
                self.diagnostics.errors.push(error);
            }
        }
        self.values
    }
}
