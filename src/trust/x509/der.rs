//! Minimal helpers for reading and writing DER tag-length-value encodings (X.690 §10.1).

use x509_parser::asn1_rs::{Any, FromDer, Oid};

pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const BIT_STRING: u8 = 0x03;
const OID_LEN_SHOWN_MAX: usize = 100;

/// Encodes a tag-length-value triple, using the shortest form of the length.
pub(crate) fn tlv(tag: u8, contents: &[u8]) -> Vec<u8> {
    let len = contents.len();
    let digits = &len.to_be_bytes()[len.leading_zeros() as usize / 8..];
    let mut encoded = vec![tag];
    match len {
        0..=0x7f => encoded.push(len as u8),
        _ => {
            encoded.push(0x80 | digits.len() as u8);
            encoded.extend_from_slice(digits);
        }
    }
    encoded.extend_from_slice(contents);
    encoded
}

/// Formats an OID in dotted notation. It may come from a peer, so it is truncated.
pub(crate) fn oid_text(oid: &Oid<'_>) -> String {
    oid.to_id_string().chars().take(OID_LEN_SHOWN_MAX).collect()
}

/// Iterates over the fields of a DER sequence, stopping at the first malformed one.
pub(crate) struct DerFields<'a>(&'a [u8]);

impl<'a> DerFields<'a> {
    /// Reads the sequence at the start of `der`.
    pub(crate) fn of(der: &'a [u8]) -> Option<Self> {
        let (_, sequence) = Any::from_der(der).ok()?;
        Some(Self::within(sequence))
    }

    /// Reads the fields nested inside another field.
    pub(crate) fn within(field: Any<'a>) -> Self {
        Self(field.data)
    }
}

impl<'a> Iterator for DerFields<'a> {
    type Item = Any<'a>;

    fn next(&mut self) -> Option<Any<'a>> {
        let (rest, field) = Any::from_der(self.0).ok()?;
        self.0 = rest;
        Some(field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn der_lengths_use_shortest_form() {
        for (len, header) in [
            (0, &[0x30, 0][..]),
            (0x7f, &[0x30, 0x7f]),
            (0x80, &[0x30, 0x81, 0x80]),
            (0xff, &[0x30, 0x81, 0xff]),
            (0x100, &[0x30, 0x82, 1, 0]),
            (0x12345, &[0x30, 0x83, 1, 0x23, 0x45]),
        ] {
            let encoded = tlv(SEQUENCE, &vec![7; len]);
            assert_eq!(
                (&encoded[..header.len()], encoded.len()),
                (header, header.len() + len)
            );
        }
    }
}
