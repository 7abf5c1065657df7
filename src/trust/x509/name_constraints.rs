//! [`NameConstraints`]: the names for which a CA may sign certificates (RFC 5280 §4.2.1.10), as far
//! as webpki does not check them.
//!
//! webpki refuses all names if there are constraints of directory names or URIs. CAs of companies
//! often have them, so this module checks them. webpki checks the others: DNS names, addresses, and
//! unknown ones.

use x509_parser::asn1_rs::{Any, FromDer, Tag};
use x509_parser::prelude::X509Name;

use super::der::{SEQUENCE, tlv};
use super::distinguished_name::DistinguishedName;
use super::names::CertNames;

/// The name constraints of one CA.
pub(crate) struct NameConstraints {
    permitted: Vec<NameSubtree>,
    excluded: Vec<NameSubtree>,
    /// The constraints that webpki checks, in the form that it needs.
    others: Vec<u8>,
}

/// A name that a constraint allows or forbids, with all names below it.
enum NameSubtree {
    Directory(DistinguishedName),
    Host(String),
    Uri(String),
}

impl NameConstraints {
    /// Reads the contents of the extension's sequence. Returns `None` if a part cannot be read.
    pub(crate) fn read(contents: &[u8]) -> Option<Self> {
        let mut read = Self {
            permitted: Vec::new(),
            excluded: Vec::new(),
            others: Vec::new(),
        };
        for list in fields(contents)? {
            let (bases, tag) = match list.tag() {
                Tag(0) => (&mut read.permitted, 0xa0),
                Tag(1) => (&mut read.excluded, 0xa1),
                _ => return None,
            };
            let mut others = Vec::new();
            for subtree in fields(list.data)? {
                // A minimum and a maximum are not used (RFC 5280).
                let [base] = &fields(subtree.data)?[..] else {
                    return None;
                };
                let text = || String::from_utf8(base.data.to_vec()).ok();
                match base.tag() {
                    Tag(4) => {
                        let (_, name) = X509Name::from_der(base.data).ok()?;
                        bases.push(NameSubtree::Directory(DistinguishedName::from(&name)));
                        continue;
                    }
                    Tag(6) => {
                        bases.push(NameSubtree::Uri(text()?.to_ascii_lowercase()));
                        continue;
                    }
                    Tag(2) => bases.push(NameSubtree::Host(text()?.to_ascii_lowercase())),
                    _ => {}
                }
                others.extend(tlv(SEQUENCE, subtree.data));
            }
            if !others.is_empty() {
                read.others.extend(tlv(tag, &others));
            }
        }
        Some(read)
    }

    /// Returns the constraints that webpki must check, if there are any.
    pub(crate) fn for_webpki(&self) -> Option<&[u8]> {
        (!self.others.is_empty()).then_some(&self.others)
    }

    /// Returns whether the common names are permitted.
    ///
    /// A common name is not a host name, but `peerIdentity.commonName` and many programs use it.
    /// Therefore, if it looks like a DNS name, it must obey the constraints of DNS names. OpenSSL
    /// checks it only if the subjectAltName has no DNS name.
    pub(crate) fn permits_common_names(&self, names: &CertNames) -> bool {
        // Names of people can have dots too, but they also have spaces.
        let hosts = names
            .common_names()
            .iter()
            .filter(|name| name.contains('.') && !name.contains(' '))
            .map(|name| name.to_ascii_lowercase());
        self.allows(hosts, |name, base| match base {
            NameSubtree::Host(base) => Some(is_below(name, base)),
            _ => None,
        })
    }

    /// Returns whether a certificate with this subject and these names is permitted. This does not
    /// check common names.
    pub(crate) fn permits(&self, subject: &DistinguishedName, names: &CertNames) -> bool {
        let is_directory = |name: &&DistinguishedName, base: &NameSubtree| match base {
            NameSubtree::Directory(base) => Some(name.is_below(base)),
            _ => None,
        };
        let is_uri = |host: &String, base: &NameSubtree| match base {
            NameSubtree::Uri(base) if base.starts_with('.') => Some(host.ends_with(base)),
            NameSubtree::Uri(base) => Some(host == base),
            _ => None,
        };
        let subject = Some(subject).filter(|subject| !subject.is_empty());
        let uris: Option<Vec<String>> = names.uris().iter().map(|uri| uri_host(uri)).collect();
        self.allows(subject.into_iter().chain(names.directories()), is_directory)
            && match uris {
                Some(uris) => self.allows(uris.into_iter(), |host, base| is_uri(host, base)),
                // A URI without a host does not obey any constraint.
                None => !self
                    .subtrees()
                    .any(|base| matches!(base, NameSubtree::Uri(_))),
            }
    }

    fn subtrees(&self) -> impl Iterator<Item = &NameSubtree> {
        self.permitted.iter().chain(&self.excluded)
    }

    /// Checks names of one kind. `is_within` returns `None` for a constraint of another kind.
    fn allows<T>(
        &self,
        mut names: impl Iterator<Item = T>,
        is_within: impl Fn(&T, &NameSubtree) -> Option<bool>,
    ) -> bool {
        names.all(|name| {
            let mut permitted = self
                .permitted
                .iter()
                .filter_map(|base| is_within(&name, base))
                .peekable();
            let mut excluded = self
                .excluded
                .iter()
                .filter_map(|base| is_within(&name, base));
            (permitted.peek().is_none() || permitted.any(|is| is)) && !excluded.any(|is| is)
        })
    }
}

/// Returns all fields, or `None` if the last one is incomplete.
fn fields(mut contents: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut fields = Vec::new();
    while !contents.is_empty() {
        let (rest, field) = Any::from_der(contents).ok()?;
        fields.push(field);
        contents = rest;
    }
    Some(fields)
}

/// Returns whether a DNS name is `base` or below it. If `base` begins with a dot, only names below
/// it count.
fn is_below(name: &str, base: &str) -> bool {
    let above = name.strip_suffix(base);
    above.is_some_and(|rest| {
        rest.is_empty() || rest.ends_with('.') || base.starts_with('.') || base.is_empty()
    })
}

/// Returns the host of a URI, without user and port. An IP address does not count, because
/// constraints apply to names.
fn uri_host(uri: &str) -> Option<String> {
    let (_, rest) = uri.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?;
    let is_name =
        !host.is_empty() && !host.starts_with('[') && host.parse::<std::net::Ipv4Addr>().is_err();
    is_name.then(|| host.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uri_host_is_extracted_without_user_or_port() {
        for (uri, host) in [
            ("spiffe://Trust.Domain/ns/a", Some("trust.domain")),
            ("https://user:word@a.example:8443?b#c", Some("a.example")),
            ("https://10.0.0.1/", None),
            ("https://[::1]:1/", None),
            ("urn:a.example", None),
            ("https:///a", None),
        ] {
            assert_eq!(uri_host(uri).as_deref(), host, "{uri}");
        }
    }
}
