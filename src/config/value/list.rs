//! Splits lists that are written as one string, and recognises lists written in any other way.

use super::kind::ValueKind;
use phalanx_trust::{IdentityRuleKind, is_inline_pem_or_der};

const ELEMENTS_MAX: usize = 65_536;
/// Identity rules have a lower limit because they are compiled, and tried on every handshake.
const RULES_MAX: usize = 1_000;

/// How part of a list was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListForm {
    /// One element of a sequence, or a numbered variable.
    Element,
    /// One entry of a mapping.
    Entry,
    /// The whole list, as a string in the file.
    Scalar,
    /// The whole list, as a variable or flag.
    Variable,
}

/// Returns the maximum length of a list.
pub(crate) const fn len_max(kind: ValueKind) -> usize {
    match kind {
        ValueKind::IdentityRule(_) => RULES_MAX,
        _ => ELEMENTS_MAX,
    }
}

/// Splits `text` into its non-blank elements.
pub(crate) fn split(kind: ValueKind, form: ListForm, text: &str) -> impl Iterator<Item = &str> {
    let separators: &[char] = match (kind, form) {
        (_, ListForm::Entry) | (ValueKind::KeyValue, ListForm::Element) => &[],
        // A private key or a token must stay in one piece to be recognised and masked.
        _ if is_inline_pem_or_der(text) => &[],
        (ValueKind::ContactPoint, ListForm::Element) if text.contains('@') => &[],
        // Splitting `.*,prod` would produce a rule that matches every name.
        (
            ValueKind::IdentityRule(IdentityRuleKind::CommonName | IdentityRuleKind::Uri),
            ListForm::Element | ListForm::Scalar,
        ) => &['\n'],
        _ => &[',', '\n'],
    };
    let elements = text.split(separators).map(str::trim);
    elements.filter(|element| !element.is_empty())
}

/// Returns what to do about an element that would be valid, but reads like several.
pub(crate) fn ambiguity(kind: ValueKind, element: &str) -> Option<&'static str> {
    let is_list = |separators: &[char], is_element: fn(&str) -> bool| {
        let parts = element.split(separators).map(str::trim);
        element.contains(separators) && parts.filter(|part| !part.is_empty()).all(is_element)
    };
    match kind {
        ValueKind::MemberId if element.contains([';', '|']) => Some("separate the ids with commas"),
        ValueKind::KeyValue if is_list(&[',', ';', '|', ' ', '\t', '\n'], is_pair) => Some(
            "separate the entries with commas in a variable, or write `key: value` lines in the \
             file, where a value may contain anything",
        ),
        ValueKind::IdentityRule(IdentityRuleKind::Uri) if is_list(&[',', ';', '|'], is_uri) => {
            Some("give each URI its own list element, or separate them with commas in a variable")
        }
        ValueKind::IdentityRule(IdentityRuleKind::CommonName) if is_list(&[',', ';'], is_name) => {
            Some("give each rule its own list element, or write [,] or [;] to match the character")
        }
        _ => None,
    }
}

fn is_pair(text: &str) -> bool {
    let is_key = |c: char| c.is_alphanumeric() || "-_./".contains(c);
    text.split_once('=').is_some_and(|(key, value)| {
        key.starts_with(char::is_alphanumeric) && key.chars().all(is_key) && !value.contains('=')
    })
}

fn is_uri(text: &str) -> bool {
    IdentityRuleKind::Uri.check(text).is_ok()
}

/// Returns whether `text` could be a rule for a node's name, unlike the halves of `n{1,3}` or
/// `Acme Corp, Inc`.
fn is_name(text: &str) -> bool {
    let is_balanced = |(open, close)| text.matches(open).count() == text.matches(close).count();
    text.starts_with(|c: char| c.is_alphanumeric() || "{[(^".contains(c))
        && !text.contains([' ', '='])
        && !text.ends_with('\\')
        && [('(', ')'), ('[', ']'), ('{', '}')]
            .into_iter()
            .all(is_balanced)
}
