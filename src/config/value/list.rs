//! Splits lists into their elements.
//!
//! A list written as one string is split at commas and line breaks, and is ambiguous if another
//! separator would work too. Explicit elements are taken literally.

use super::kind::ValueKind;
use phalanx_trust::IdentityRuleKind::{CommonName, Uri};
use phalanx_trust::is_inline_pem_or_der;

/// How part of a list was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListForm {
    /// A sequence element, a mapping entry or a numbered variable.
    Element,
    /// The whole list, as a string in the file.
    FileString,
    /// The whole list, as a variable or flag.
    Variable,
}

/// Splits `text` into its non-blank elements.
pub(crate) fn split(kind: ValueKind, form: ListForm, text: &str) -> impl Iterator<Item = &str> {
    let separators: &[char] = match (kind, form) {
        // A misplaced private key must stay in one piece to be recognised and masked.
        _ if is_inline_pem_or_der(text) => &[],
        (ValueKind::KeyValue, ListForm::Element) => &[],
        // Splitting `.*,prod` would produce a rule that admits every name.
        (ValueKind::IdentityRule(CommonName | Uri), ListForm::Element | ListForm::FileString) => {
            &['\n']
        }
        // This includes explicit ids, addresses and DNS names, in which a comma has no other use.
        _ => &[',', '\n'],
    };
    non_blank(text, separators)
}

/// Returns a separator at which `element`, taken from a string, also splits into a valid list.
pub(crate) fn other_separator(kind: ValueKind, element: &str) -> Option<char> {
    let separators: &[char] = match kind {
        ValueKind::IdentityRule(CommonName) => &[';', ','],
        _ => &[';', ',', ' ', '\t'],
    };
    separators.iter().copied().find(|&separator| {
        let separators = [separator];
        let parts: Vec<_> = non_blank(element, &separators).collect();
        parts.len() > 1
            && parts.iter().all(|part| kind.parse(part).is_ok())
            && !belong_together(kind, separator, &parts)
    })
}

/// Recognises the ordinary values whose parts would all be valid by themselves.
fn belong_together(kind: ValueKind, separator: char, parts: &[&str]) -> bool {
    match kind {
        // `dsn=Server=db;Database=shop` and `run=java -Dx=1`.
        ValueKind::KeyValue => {
            let has_nested_pair = parts[0].trim_end_matches('=').matches('=').count() > 1;
            has_nested_pair || parts[1].starts_with('-')
        }
        // `Acme Corp, Inc` and `.*,prod`.
        ValueKind::IdentityRule(CommonName) if separator == ',' => !parts.iter().all(|part| {
            part.starts_with(|c: char| c.is_alphanumeric() || c == '{')
                && !part.contains([' ', '='])
        }),
        _ => false,
    }
}

fn non_blank<'t>(text: &'t str, separators: &'t [char]) -> impl Iterator<Item = &'t str> {
    let parts = text.split(separators).map(str::trim);
    parts.filter(|part| !part.is_empty())
}
