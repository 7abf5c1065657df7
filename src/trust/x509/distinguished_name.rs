//! Subject and issuer names.

use std::fmt;

use x509_parser::prelude::X509Name;

/// A certificate's subject or issuer. As in webpki, names are equal only if their encodings are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DistinguishedName {
    der: Vec<u8>,
    text: String,
}

impl DistinguishedName {
    pub(super) fn der(&self) -> &[u8] {
        &self.der
    }

    /// Compares two names ignoring case and spaces. This must never be a reason to trust one.
    pub(crate) fn looks_like(&self, other: &Self) -> bool {
        let letters = |name: &Self| name.text.replace(' ', "").to_lowercase();
        letters(self) == letters(other)
    }
}

impl From<&X509Name<'_>> for DistinguishedName {
    fn from(name: &X509Name<'_>) -> Self {
        Self {
            der: name.as_raw().to_vec(),
            text: display_text(name),
        }
    }
}

impl fmt::Display for DistinguishedName {
    /// The name may come from a peer, so it is truncated and its control characters are escaped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

fn display_text(name: &X509Name<'_>) -> String {
    let text = name.to_string();
    let shown: String = text
        .chars()
        .take(TEXT_LEN_MAX)
        .flat_map(char::escape_debug)
        .collect();
    if shown.is_empty() {
        "(no name)".to_owned()
    } else {
        shown
    }
}

const TEXT_LEN_MAX: usize = 200;

/// Extends `names` with every name that can be reached from them by following `links`.
pub(crate) fn reachable<'a>(
    mut names: Vec<&'a DistinguishedName>,
    links: impl Iterator<Item = (&'a DistinguishedName, &'a DistinguishedName)>,
) -> Vec<&'a DistinguishedName> {
    let mut links: Vec<_> = links.collect();
    let mut next = 0;
    while let Some(&name) = names.get(next) {
        names.extend(links.iter().filter(|it| it.0 == name).map(|it| it.1));
        links.retain(|it| it.0 != name);
        next += 1;
    }
    names
}
