//! [`DistinguishedName`]: a distinguished name. Names are compared as in RFC 5280 §7.1.
//!
//! Tools write the same name with several string types. If a newer OpenSSL renews a CA, the new
//! certificate has a UTF8String, and the old one a PrintableString. Therefore text is compared as
//! text. Names only suggest issuers, and signatures decide, so this comparison does not affect
//! security.

use std::fmt;

use x509_parser::asn1_rs::{Any, Tag};
use x509_parser::prelude::{AttributeTypeAndValue, X509Name};

use super::der::{SEQUENCE, SET, UTF8_STRING, tlv};

/// A distinguished name: the subject or the issuer of a certificate.
#[derive(Clone, Debug, Eq)]
pub(crate) struct DistinguishedName {
    /// The attributes in a form that is equal for equal names.
    canonical: Vec<u8>,
    text: String,
}

impl DistinguishedName {
    pub(crate) const fn is_empty(&self) -> bool {
        self.canonical.is_empty()
    }

    /// Returns whether the name begins with all attributes of `base`.
    pub(crate) fn is_below(&self, base: &Self) -> bool {
        self.canonical.starts_with(&base.canonical)
    }
}

impl From<&X509Name<'_>> for DistinguishedName {
    fn from(name: &X509Name<'_>) -> Self {
        let sets = name.iter().map(|set| {
            // DER sorts a set by its bytes, and these differ between string types.
            let mut attributes: Vec<_> = set.iter().map(canonical).collect();
            attributes.sort();
            tlv(SET, &attributes.concat())
        });
        Self {
            canonical: sets.flatten().collect(),
            text: display_text(name),
        }
    }
}

impl PartialEq for DistinguishedName {
    fn eq(&self, other: &Self) -> bool {
        self.canonical == other.canonical
    }
}

impl fmt::Display for DistinguishedName {
    /// Prints the name. Control characters are escaped, and the length is limited, because another
    /// node has chosen the text.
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

/// Returns the type and the value of an attribute. All string types become one.
fn canonical(attribute: &AttributeTypeAndValue<'_>) -> Vec<u8> {
    let value = attribute.attr_value();
    let value = match text(value) {
        Some(text) => tlv(UTF8_STRING, fold_case(&text).as_bytes()),
        None => [&value.tag().0.to_be_bytes(), value.data].concat(),
    };
    let kind = attribute.attr_type().as_bytes();
    tlv(SEQUENCE, &[tlv(OID, kind), value].concat())
}

/// Returns the text of a string of any type, or `None` for other values.
fn text(value: &Any<'_>) -> Option<String> {
    let bytes = value.data;
    match value.tag() {
        Tag::Utf8String
        | Tag::PrintableString
        | Tag::Ia5String
        | Tag::NumericString
        | Tag::VisibleString => String::from_utf8(bytes.to_vec()).ok(),
        // Programs write Latin-1 in this type, although the standard says something else.
        Tag::T61String => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (pairs, []) = bytes.as_chunks::<2>() else {
                return None;
            };
            let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok()
        }
        Tag::UniversalString => {
            let (quads, []) = bytes.as_chunks::<4>() else {
                return None;
            };
            quads
                .iter()
                .copied()
                .map(u32::from_be_bytes)
                .map(char::from_u32)
                .collect()
        }
        _ => None,
    }
}

/// Returns the text in lower case and with single spaces.
fn fold_case(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    let upper = words.join(" ").to_uppercase();
    upper.chars().flat_map(char::to_lowercase).collect()
}

const OID: u8 = 0x06;
const TEXT_LEN_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use x509_parser::asn1_rs::FromDer;

    use super::*;

    const COMMON_NAME: &[u8] = &[0x55, 4, 3];
    const ORGANIZATION: &[u8] = &[0x55, 4, 10];

    /// An attribute with its type, the tag of its value, and its value.
    type Attribute<'a> = (&'a [u8], u8, &'a [u8]);

    /// Returns a name with these sets of attributes.
    fn name(sets: &[&[Attribute<'_>]]) -> DistinguishedName {
        let attribute = |(kind, tag, value): &Attribute<'_>| {
            tlv(SEQUENCE, &[tlv(OID, kind), tlv(*tag, value)].concat())
        };
        let set =
            |set: &&[Attribute<'_>]| tlv(SET, &set.iter().flat_map(attribute).collect::<Vec<_>>());
        let der = tlv(SEQUENCE, &sets.iter().flat_map(set).collect::<Vec<_>>());
        DistinguishedName::from(&X509Name::from_der(&der).unwrap().1)
    }

    #[test]
    fn distinguished_name_ignores_string_type_case_spacing() {
        let of = |tag, value: &[u8]| name(&[&[(COMMON_NAME, tag, value)]]);
        let utf8 = of(0x0c, "Größe  CA".as_bytes());
        for (tag, value) in [
            (0x0c, " GRÖSSE CA ".as_bytes()),
            (0x14, b"Gr\xf6\xdfe CA"),
            (0x1e, b"\0G\0r\0\xf6\0\xdf\0e\0 \0C\0A"),
        ] {
            assert!(of(tag, value) == utf8, "{tag:#x}");
        }
        let printable = of(0x13, b"Acme Root CA");
        for tag in [0x0c, 0x13, 0x14, 0x16] {
            assert!(of(tag, b"acme root  ca") == printable, "{tag:#x}");
        }
    }

    #[test]
    fn distinguished_names_with_other_attributes_differ() {
        let acme = name(&[&[(COMMON_NAME, 0x13, b"Acme")]]);
        for other in [
            name(&[]),
            name(&[&[(COMMON_NAME, 0x13, b"Acme 2")]]),
            name(&[&[(COMMON_NAME, 0x13, b"Ac me")]]),
            name(&[&[(ORGANIZATION, 0x13, b"Acme")]]),
            name(&[&[(COMMON_NAME, 0x13, b"Acme"), (ORGANIZATION, 0x13, b"x")]]),
            name(&[
                &[(COMMON_NAME, 0x13, b"Acme")],
                &[(COMMON_NAME, 0x13, b"Acme")],
            ]),
            // The value is not a text.
            name(&[&[(COMMON_NAME, 0x04, b"Acme")]]),
            name(&[&[(COMMON_NAME, 0x0c, b"Acme\xff")]]),
        ] {
            assert!(acme != other, "{other}");
        }
    }

    #[test]
    fn distinguished_name_ignores_attribute_order_within_rdn() {
        let common = (COMMON_NAME, 0x13, &b"a"[..]);
        let organization = (ORGANIZATION, 0x13, &b"b"[..]);
        assert!(name(&[&[common, organization]]) == name(&[&[organization, common]]));
        assert!(name(&[&[common], &[organization]]) != name(&[&[organization], &[common]]));
    }
}
