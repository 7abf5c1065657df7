//! [`CorrelationId`] is the id of a connection in the logs of both ends.
//!
//! Nodes do not send it, but calculate it. It is the first four bytes of SHA-256 over `Phalanx
//! correlation v1` and some random bytes. The dialer sends these bytes in any case, before either
//! end can refuse the other:
//!
//! | connection | random bytes |
//! |---|---|
//! | TLS over TCP | the 32 random bytes of the ClientHello (RFC 8446 §4.1.2), which are not encrypted |
//! | plaintext | the nonce of the dialer's hello |
//! | QUIC | the connection id that the dialer chooses for the listener (RFC 9000 §7.2) |
//!
//! If only one end has TLS, both ends still find the same id. A node with TLS reads the hello of
//! the other kind, and a node without TLS reads the ClientHello. The id proves nothing. With 32
//! bits, it is good enough to find the lines of one connection in the logs of a day, but it is not
//! unique for ever.

use std::fmt;

use serde::{Serialize, Serializer};

use super::frame::{FRAME_HEADER_LEN, Frame, FrameHeader};
use super::hash::sha256;
use super::hello::Hello;

/// The id of a connection in the logs of both ends. It is written as 8 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CorrelationId([u8; 4]);

/// The position of the random bytes in a TLS record that begins with a ClientHello.
const CLIENT_RANDOM: std::ops::Range<usize> = 11..43;
/// The number of bytes from the beginning of a connection that are enough to find its id. The
/// longest hello fits into them.
pub const CONNECTION_PREFIX_LEN: usize = 1_024;

impl CorrelationId {
    /// Calculates the id from random bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn from_random(random: &[u8]) -> Self {
        let hash = sha256(&[b"Phalanx correlation v1", random].concat());
        Self(
            *hash
                .first_chunk()
                .expect("a SHA-256 hash is at least 4 bytes"),
        )
    }

    /// Returns the id of a connection without TLS on which the dialer has sent this hello.
    #[doc(hidden)]
    #[must_use]
    pub fn from_hello(hello: &Hello) -> Self {
        Self::from_random(&hello.nonce)
    }

    /// Returns the id of a connection whose dialer begins with these bytes. Returns `None` if they
    /// are neither a ClientHello nor a [`Frame::Hello`], or too few.
    #[doc(hidden)]
    #[must_use]
    pub fn from_prefix(bytes: &[u8]) -> Option<Self> {
        Self::from_client_hello(bytes).or_else(|| Self::from_frame(bytes))
    }

    /// Does the same as [`CorrelationId::from_prefix`], but only for TLS.
    #[doc(hidden)]
    #[must_use]
    pub fn from_client_hello(bytes: &[u8]) -> Option<Self> {
        // This is true for a handshake record that begins with a ClientHello.
        let is_client_hello = bytes.first() == Some(&0x16) && bytes.get(5) == Some(&1);
        let random = bytes.get(CLIENT_RANDOM).filter(|_| is_client_hello)?;
        Some(Self::from_random(random))
    }

    fn from_frame(bytes: &[u8]) -> Option<Self> {
        let (header, rest) = bytes.split_first_chunk::<FRAME_HEADER_LEN>()?;
        let header = FrameHeader::decode(header).ok()?;
        let payload = rest.get(..header.len)?;
        match Frame::decode(header, payload).ok()? {
            Frame::Hello { hello, .. } => Some(Self::from_hello(&Hello::decode(&hello).ok()?)),
            _ => None,
        }
    }
}

impl Serialize for CorrelationId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for CorrelationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", u32::from_be_bytes(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn correlation_id_derives_from_client_hello_random() {
        let mut record = vec![0x16, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3];
        record.extend([7; 32]);
        let expected = Some(CorrelationId::from_random(&[7; 32]));
        assert_eq!(CorrelationId::from_prefix(&record[..42]), None, "too few");
        assert_eq!(CorrelationId::from_prefix(&record), expected);
        record.extend([9; 100]);
        assert_eq!(CorrelationId::from_prefix(&record), expected);
        record[5] = 2;
        assert_eq!(CorrelationId::from_prefix(&record), None, "a ServerHello");
    }

    #[test]
    fn correlation_id_displays_eight_hex_digits() {
        // printf 'Phalanx correlation v1' | sha256sum
        assert_eq!(CorrelationId::from_random(&[]).to_string(), "32ad3686");
        assert_eq!(CorrelationId([0, 0, 0, 0x1a]).to_string(), "0000001a");
    }
}
