//! Splits lists that are written as one string, and recognises lists written in any other way.

use std::net::IpAddr;

use super::kind::ValueKind;
use phalanx_trust::{IdentityRuleKind, is_inline_pem_or_der};

const ELEMENTS_MAX: usize = 65_536;
/// Identity rules have a lower limit because they are compiled, and tried on every handshake.
const RULES_MAX: usize = 1_000;
/// The maximum total size of a list of identity rules, in bytes.
pub(crate) const RULES_SIZE_MAX: usize = 256 << 10;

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
pub(crate) fn ambiguity(kind: ValueKind, element: &str, is_alone: bool) -> Option<&'static str> {
    const QUOTED_YAML: &str = "write one `- element` per line, and remove the `|` or quotes that \
                               turn dashes and comments into text";
    let is_list = |separators: &[char], is_element: fn(&str) -> bool| {
        // Shells and `.env` files leave `\n` as it is.
        let element = element.replace(r"\\", "_").replace(r"\n", ";");
        let parts = element.split(separators).map(str::trim);
        element.contains(separators) && parts.filter(|part| !part.is_empty()).all(is_element)
    };
    match kind {
        // This is how Helm's `--set` escapes a comma, and it often gets copied into files.
        ValueKind::MemberId | ValueKind::IdentityRule(IdentityRuleKind::Uri)
            if element.ends_with('\\') =>
        {
            Some("remove the backslash before each comma")
        }
        ValueKind::MemberId if element.starts_with('#') => Some(QUOTED_YAML),
        ValueKind::KeyValue if element.starts_with(['-', '#']) => Some(QUOTED_YAML),
        // Beside other ids, `1-2` is more likely to be an id than a range.
        ValueKind::MemberId if has_id_separator(element) || (is_alone && is_id_list(element)) => {
            Some("write out each id, separated by commas")
        }
        ValueKind::KeyValue
            if is_list(&[',', ';', '|', ' ', '\t', '\n'], is_pair) || has_second_pair(element) =>
        {
            Some(
                "separate the entries with commas in a variable, or write `key: value` lines in the \
             file, where a value may contain anything",
            )
        }
        ValueKind::IdentityRule(IdentityRuleKind::Uri) if is_list(&[',', ';', '|'], is_uri) => {
            Some("give each URI its own list element, or separate them with commas in a variable")
        }
        ValueKind::IdentityRule(IdentityRuleKind::CommonName) if is_list(&[',', ';'], is_name) => {
            Some("give each rule its own list element, or write [,] or [;] to match the character")
        }
        ValueKind::IdentityRule(IdentityRuleKind::CommonName)
            if is_list(&[' '], |it| it.contains("{memberId}") && is_name(it)) =>
        {
            Some("give each rule its own list element, or write [ ] to match a space")
        }
        ValueKind::IdentityRule(IdentityRuleKind::CommonName) if is_bracketed_list(element) => {
            Some("remove the brackets, and give each rule its own list element")
        }
        _ => None,
    }
}

/// Returns whether a member id reads like a list or range of ids, such as `a;b`, `0-2` or `0/1/2`.
#[doc(hidden)]
#[must_use]
pub fn is_id_list(id: &str) -> bool {
    // Dots occur in versions and addresses, and an underscore follows a zone.
    let parts = id.split(|c: char| c.is_ascii_punctuation() && !"._".contains(c));
    let numbers: Option<Vec<u32>> = parts.map(|part| part.parse().ok()).collect();
    let is_sequence = numbers.is_some_and(|it| it.len() > 1 && it.is_sorted_by(|a, b| a < b));
    let is_address = !id.starts_with('0') && id.replace('-', ".").parse::<IpAddr>().is_ok();
    (is_sequence && !is_address) || has_id_separator(id)
}

fn has_id_separator(id: &str) -> bool {
    [";", "|", "..", r"\n"].iter().any(|it| id.contains(it))
}

/// Returns whether the value in `key=value` is followed by a separator and another `key=`.
///
/// A value with pairs of its own is left alone, as in `tags=a=1,b=2` or a URL's query.
fn has_second_pair(element: &str) -> bool {
    const SEPARATORS: [char; 8] = [',', ';', '|', '&', '\n', '，', '；', '、'];
    let segments: Vec<_> = element.split('=').skip(1).collect();
    // Base64 padding belongs to the first value.
    let is_padded = |next: &str| next.is_empty() || next.starts_with(SEPARATORS);
    for pair in segments.windows(2) {
        let text = pair[0].trim_end();
        let before = text.trim_end_matches(is_key_character);
        let has_key = text[before.len()..].starts_with(char::is_alphanumeric);
        let is_query = before.contains('?') && before.ends_with('&');
        // YAML joins lines with a space if their dashes are missing or indented too far.
        let is_separated = before.ends_with(SEPARATORS) || before.ends_with([' ', '\t']);
        if has_key && is_separated && !is_query {
            return true;
        }
        if !is_padded(pair[1]) {
            break;
        }
    }
    false
}

/// Returns whether a pattern is a list as Go templates print it. `[a b]` would match one character.
fn is_bracketed_list(pattern: &str) -> bool {
    let inner = pattern
        .strip_prefix('[')
        .and_then(|it| it.strip_suffix(']'));
    inner.is_some_and(|inner| inner.contains([' ', ',']) && !inner.contains(']'))
}

fn is_key_character(c: char) -> bool {
    c.is_alphanumeric() || "-_./".contains(c)
}

fn is_pair(text: &str) -> bool {
    text.split_once('=').is_some_and(|(key, value)| {
        key.starts_with(char::is_alphanumeric)
            && key.chars().all(is_key_character)
            && !value.contains('=')
    })
}

fn is_uri(text: &str) -> bool {
    IdentityRuleKind::Uri.check(text).is_ok()
}

/// Returns whether `text` could be a rule for a node's name, unlike the halves of `n{1,3}`,
/// `.*,prod` or `Acme Corp, Inc`.
fn is_name(text: &str) -> bool {
    let is_balanced = |(open, close)| text.matches(open).count() == text.matches(close).count();
    let mut pairs = text.chars().zip(text.chars().skip(1));
    let has_literal = pairs.any(|(before, c)| before != '\\' && c.is_alphanumeric());
    (text.starts_with(|c: char| c.is_alphanumeric() || "{[(^".contains(c))
        || (text.starts_with(['.', '\\']) && has_literal))
        && !text.contains([' ', '='])
        && !text.ends_with('\\')
        && [('(', ')'), ('[', ']'), ('{', '}')]
            .into_iter()
            .all(is_balanced)
}
