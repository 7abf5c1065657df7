//! Compares names with a CA's name constraints (RFC 5280 §4.2.1.10).
//!
//! webpki does this for the CAs on a path, but offers no way to check a certificate against any
//! other CA. Forms of name that RFC 5280 defines no comparison for, such as UPNs, are ignored. Nodes
//! never identify a peer by them.

use std::net::IpAddr;

use x509_parser::asn1_rs::{Any, Tag};

use super::certificate::ParsedCertificate;
use super::der::DerFields;

// GeneralName tags (RFC 5280 §4.2.1.6).
const EMAIL: u32 = 1;
const DNS_NAME: u32 = 2;
const DIRECTORY_NAME: u32 = 4;
const URI: u32 = 6;
const IP_ADDRESS: u32 = 7;

const PERMITTED_SUBTREES: u32 = 0;

/// A CA's encoded name constraints.
#[derive(Clone, Copy)]
pub(crate) struct NameConstraints<'a>(&'a [u8]);

impl<'a> NameConstraints<'a> {
    pub(crate) fn of(ca: &'a ParsedCertificate) -> Option<Self> {
        ca.extensions().name_constraints.as_deref().map(Self)
    }

    /// Returns whether a certificate's subject and all of its alternative names are allowed.
    pub(crate) fn permits(self, certificate: &ParsedCertificate) -> bool {
        let subject = certificate.subject().der();
        let has_subject = fields(subject).next().is_some();
        (!has_subject || self.permits_name(DIRECTORY_NAME, subject))
            && alt_names(certificate).all(|name| self.permits_name(name.tag().0, name.data))
    }

    /// Returns whether a DNS name or IP address is allowed.
    pub(crate) fn permits_host(self, host: &str) -> bool {
        match host.parse() {
            Ok(IpAddr::V4(address)) => self.permits_name(IP_ADDRESS, &address.octets()),
            Ok(IpAddr::V6(address)) => self.permits_name(IP_ADDRESS, &address.octets()),
            Err(_) => self.permits_name(DNS_NAME, host.as_bytes()),
        }
    }

    /// Returns whether a common name is allowed, which only matters if it names a host.
    ///
    /// Only the last label has to be well-formed, or `x y.example.com` could evade the constraints
    /// and still match a rule for that domain.
    pub(crate) fn permits_common_name(self, name: &str) -> bool {
        let last_label = name.trim_end_matches('.').rsplit_once('.');
        let ends_in_domain = last_label.is_some_and(|(_, label)| {
            label.starts_with(char::is_alphabetic) && host(label).is_some()
        });
        let is_host = ends_in_domain || name.parse::<IpAddr>().is_ok();
        !is_host || self.permits_host(name)
    }

    /// Returns whether `certificate` uses a constrained form of name that webpki can't compare.
    /// webpki reports that as a violation, whatever the name is.
    pub(crate) fn is_beyond_webpki(self, certificate: &ParsedCertificate) -> bool {
        self.bases().any(|(_, base)| match base.tag().0 {
            DNS_NAME | IP_ADDRESS => false,
            // Every subject is a directory name.
            DIRECTORY_NAME => true,
            form => alt_names(certificate).any(|name| name.tag().0 == form),
        })
    }

    fn permits_name(self, form: u32, name: &[u8]) -> bool {
        let is_within: fn(&[u8], &[u8]) -> Option<bool> = match form {
            EMAIL => email_is_within,
            DNS_NAME => dns_name_is_within,
            DIRECTORY_NAME => directory_name_is_within,
            URI => uri_is_within,
            IP_ADDRESS => address_is_within,
            _ => return true,
        };
        let bases = self.bases().filter(|(_, base)| base.tag().0 == form);
        let (permitted, excluded): (Vec<_>, Vec<_>) =
            bases.partition(|(list, _)| *list == PERMITTED_SUBTREES);
        // A name that can't be compared fails both tests.
        let is_permitted = (permitted.iter()).any(|(_, it)| is_within(name, it.data) == Some(true));
        let is_excluded = (excluded.iter()).any(|(_, it)| is_within(name, it.data) != Some(false));
        (permitted.is_empty() || is_permitted) && !is_excluded
    }

    /// Returns each subtree's base name, along with the tag of the list that contains it.
    fn bases(self) -> impl Iterator<Item = (u32, Any<'a>)> {
        fields(self.0).flat_map(|list| {
            let tag = list.tag().0;
            let bases = DerFields::within(list).filter_map(|it| DerFields::within(it).next());
            bases.map(move |base| (tag, base))
        })
    }
}

fn fields(sequence: &[u8]) -> impl Iterator<Item = Any<'_>> {
    DerFields::of(sequence).into_iter().flatten()
}

fn alt_names(certificate: &ParsedCertificate) -> impl Iterator<Item = Any<'_>> {
    let names = certificate.extensions().alt_names.as_deref();
    fields(names.unwrap_or_default())
}

/// A DNS base covers its subdomains too. A wildcard that only partly overlaps the base can't be
/// compared.
fn dns_name_is_within(name: &[u8], base: &[u8]) -> Option<bool> {
    let (name, base) = (host(name)?, host(base)?);
    if base.is_empty() || host_matches(&name, &base) || name.ends_with(&format!(".{base}")) {
        return Some(true);
    }
    let below_first_label = base.split_once('.').filter(|(label, _)| !label.is_empty());
    let overlaps = below_first_label.is_some_and(|(_, rest)| name.strip_prefix("*.") == Some(rest));
    (!overlaps).then_some(false)
}

/// The base is either a whole address or constrains its host.
fn email_is_within(name: &[u8], base: &[u8]) -> Option<bool> {
    let (mailbox, domain) = str::from_utf8(name).ok()?.rsplit_once('@')?;
    let base = str::from_utf8(base).ok()?;
    let (wanted, base) = base.rsplit_once('@').unwrap_or((mailbox, base));
    Some(mailbox == wanted && host_matches(&host(domain)?, &host(base)?))
}

/// The base constrains the URI's host.
fn uri_is_within(name: &[u8], base: &[u8]) -> Option<bool> {
    let (_, rest) = str::from_utf8(name).ok()?.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let name = authority.rsplit('@').next()?.split(':').next()?;
    Some(host_matches(&host(name)?, &host(base)?))
}

/// Normalises a host name, or returns `None` if it contains characters that no host name does.
fn host(name: impl AsRef<[u8]>) -> Option<String> {
    let name = str::from_utf8(name.as_ref()).ok()?;
    let is_valid = (name.chars()).all(|it| it.is_ascii_alphanumeric() || "*-._".contains(it));
    is_valid.then(|| name.trim_end_matches('.').to_ascii_lowercase())
}

/// A base with a leading dot stands for all of its subdomains, and any other base for itself.
fn host_matches(host: &str, base: &str) -> bool {
    host == base || (base.starts_with('.') && host.ends_with(base))
}

/// The base consists of a network address and its mask.
fn address_is_within(address: &[u8], base: &[u8]) -> Option<bool> {
    let (network, mask) = base.split_at(base.len() / 2);
    let mut bytes = address.iter().zip(network).zip(mask);
    let has_prefix = bytes.all(|((byte, network), mask)| byte & mask == network & mask);
    Some(address.len() == network.len() && has_prefix)
}

/// The name must start with the base's components.
fn directory_name_is_within(name: &[u8], base: &[u8]) -> Option<bool> {
    Some(components(name)?.starts_with(&components(base)?))
}

/// An attribute's type and its normalised value.
type Attribute<'a> = (&'a [u8], String);

/// Splits a directory name into components that compare equal regardless of case, spacing and
/// string type (RFC 5280 §7.1).
fn components(name: &[u8]) -> Option<Vec<Vec<Attribute<'_>>>> {
    let component = |set| DerFields::within(set).map(attribute).collect();
    DerFields::of(name)?.map(component).collect()
}

fn attribute(pair: Any<'_>) -> Option<Attribute<'_>> {
    let mut pair = DerFields::within(pair);
    let (oid, value) = (pair.next()?, pair.next()?);
    let text = match value.tag() {
        Tag::BmpString => String::from_utf16be(value.data).ok()?,
        Tag::T61String => value.data.iter().copied().map(char::from).collect(),
        _ => str::from_utf8(value.data).ok()?.to_owned(),
    };
    let words: Vec<_> = text.split_whitespace().collect();
    Some((oid.data, words.join(" ").to_lowercase()))
}
