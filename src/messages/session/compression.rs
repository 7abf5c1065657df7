//! [`EncodedPayload`]: a payload as it is sent, with or without compression. Decompression writes
//! no more bytes than the length that the sender announced. That length was checked when the
//! message arrived.

use bytes::Bytes;

use crate::wire::PayloadEncoding;
#[cfg(feature = "compression")]
use crate::wire::{COMPRESSION_GZIP, COMPRESSION_SNAPPY};

/// Messages below this length are not compressed, because that would cost more than it saves.
pub const COMPRESSED_LEN_MIN: usize = 1024;

/// The compression of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// Gzip. The result is smaller, but takes more time.
    #[cfg(feature = "compression")]
    Gzip,
    /// Snappy. The result is larger, but takes less time.
    #[cfg(feature = "compression")]
    Snappy,
}

/// The payload of a request or reply, as it is sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodedPayload {
    pub(crate) encoding: PayloadEncoding,
    pub(crate) len: u32,
    /// The bytes, as they are sent.
    pub bytes: Bytes,
}

/// A compressed payload differs from the announced one. This is the sender's fault, and the
/// connection ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("message did not decompress to its declared length")]
pub struct DecompressError;

impl EncodedPayload {
    /// Creates a message without compression. A payload above 4 GiB counts as that long, and is
    /// refused as too large.
    #[must_use]
    pub fn plain(payload: Bytes) -> Self {
        Self {
            encoding: PayloadEncoding::Plain,
            len: u32::try_from(payload.len()).unwrap_or(u32::MAX),
            bytes: payload,
        }
    }

    /// Creates a message. It is compressed if that makes it shorter and the peer supports it.
    /// `supported` is the peer's [`compressions`](crate::wire::SessionSettings::compressions).
    /// This takes time, so hold no lock.
    #[must_use]
    pub fn compressed(payload: Bytes, compression: Compression, supported: u8) -> Self {
        let plain = Self::plain(payload);
        let is_short = plain.bytes.len() < COMPRESSED_LEN_MIN;
        if is_short || plain.len == u32::MAX || !compression.is_supported(supported) {
            return plain;
        }
        let packed: Option<(PayloadEncoding, Vec<u8>)> = match compression {
            Compression::None => None,
            #[cfg(feature = "compression")]
            Compression::Gzip => codec::gzip(&plain.bytes).map(|out| (PayloadEncoding::Gzip, out)),
            #[cfg(feature = "compression")]
            Compression::Snappy => {
                codec::snappy(&plain.bytes).map(|out| (PayloadEncoding::Snappy, out))
            }
        };
        match packed {
            Some((encoding, packed)) if packed.len() < plain.bytes.len() => Self {
                encoding,
                len: plain.len,
                bytes: packed.into(),
            },
            _ => plain,
        }
    }

    /// Returns the payload. This takes time, so hold no lock.
    ///
    /// # Errors
    ///
    /// [`DecompressError`]. No more than the announced length was written.
    pub fn decode(self) -> Result<Bytes, DecompressError> {
        match self.encoding {
            PayloadEncoding::Plain => Ok(self.bytes),
            #[cfg(feature = "compression")]
            PayloadEncoding::Gzip => codec::gunzip(&self.bytes, self.len as usize),
            #[cfg(feature = "compression")]
            PayloadEncoding::Snappy => codec::unsnappy(&self.bytes, self.len as usize),
            // This end has not announced that it supports them.
            #[cfg(not(feature = "compression"))]
            PayloadEncoding::Gzip | PayloadEncoding::Snappy => Err(DecompressError),
        }
    }

    /// Returns whether decoding takes time.
    #[must_use]
    pub const fn is_compressed(&self) -> bool {
        !matches!(self.encoding, PayloadEncoding::Plain)
    }

    /// Returns the length of the decoded payload, in bytes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len as usize
    }

    /// Returns whether the payload is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn wire_len(&self) -> usize {
        self.bytes.len()
    }
}

impl Compression {
    /// The compressions that this build can read, as other nodes learn them.
    #[cfg(feature = "compression")]
    pub(crate) const SUPPORTED: u8 = COMPRESSION_GZIP | COMPRESSION_SNAPPY;
    /// The compressions that this build can read, as other nodes learn them.
    #[cfg(not(feature = "compression"))]
    pub(crate) const SUPPORTED: u8 = 0;

    #[cfg_attr(
        not(feature = "compression"),
        expect(unused_variables, reason = "only compressions have to be understood")
    )]
    const fn is_supported(self, supported: u8) -> bool {
        match self {
            Self::None => true,
            #[cfg(feature = "compression")]
            Self::Gzip => supported & COMPRESSION_GZIP != 0,
            #[cfg(feature = "compression")]
            Self::Snappy => supported & COMPRESSION_SNAPPY != 0,
        }
    }
}

/// The two codecs.
#[cfg(feature = "compression")]
mod codec {
    use std::io::{Read, Write};

    use bytes::Bytes;
    use flate2::read::GzDecoder;
    use flate2::write::GzEncoder;

    use super::DecompressError;

    pub(super) fn gzip(payload: &[u8]) -> Option<Vec<u8>> {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(payload).ok()?;
        encoder.finish().ok()
    }

    /// Decompresses gzip. The buffer grows with the decoded bytes, up to one byte more than
    /// announced.
    pub(super) fn gunzip(packed: &[u8], len: usize) -> Result<Bytes, DecompressError> {
        let mut out = Vec::new();
        GzDecoder::new(packed)
            .take(len as u64 + 1)
            .read_to_end(&mut out)
            .map_err(|_| DecompressError)?;
        check_len(out, len)
    }

    pub(super) fn snappy(payload: &[u8]) -> Option<Vec<u8>> {
        snap::raw::Encoder::new().compress_vec(payload).ok()
    }

    /// Decompresses Snappy. Snappy begins with the decoded length. It is compared with the
    /// announced length before memory is allocated.
    pub(super) fn unsnappy(packed: &[u8], len: usize) -> Result<Bytes, DecompressError> {
        if snap::raw::decompress_len(packed).map_err(|_| DecompressError)? != len {
            return Err(DecompressError);
        }
        let out = snap::raw::Decoder::new()
            .decompress_vec(packed)
            .map_err(|_| DecompressError)?;
        check_len(out, len)
    }

    fn check_len(out: Vec<u8>, len: usize) -> Result<Bytes, DecompressError> {
        (out.len() == len)
            .then(|| out.into())
            .ok_or(DecompressError)
    }
}

#[cfg(all(test, feature = "compression"))]
mod tests {
    use rand_pcg::Pcg64;
    use rand_pcg::rand_core::{Rng, SeedableRng};

    use super::*;

    const BOTH: u8 = COMPRESSION_GZIP | COMPRESSION_SNAPPY;

    fn text() -> Bytes {
        Bytes::from("all work and no play ".repeat(500))
    }

    /// Returns bytes that no compression makes shorter.
    fn noise(len: usize) -> Bytes {
        let mut rng = Pcg64::seed_from_u64(1);
        (0..len).map(|_| rng.next_u64() as u8).collect()
    }

    #[test]
    fn compression_shrinks_and_round_trips() {
        for compression in [Compression::Gzip, Compression::Snappy] {
            let message = EncodedPayload::compressed(text(), compression, BOTH);
            assert!(message.wire_len() < text().len() / 2, "{compression:?}");
            assert_eq!(message.len(), text().len());
            assert_eq!(message.decode(), Ok(text()));
        }
    }

    #[test]
    fn short_random_or_unsupported_payloads_stay_uncompressed() {
        let short = text().slice(..COMPRESSED_LEN_MIN - 1);
        let random = noise(4096);
        for (payload, compression, supported) in [
            (short, Compression::Gzip, BOTH),
            (random.clone(), Compression::Gzip, BOTH),
            (random, Compression::Snappy, BOTH),
            (text(), Compression::Gzip, COMPRESSION_SNAPPY),
            (text(), Compression::Snappy, 0),
            (text(), Compression::None, BOTH),
        ] {
            let message = EncodedPayload::compressed(payload.clone(), compression, supported);
            assert_eq!(message, EncodedPayload::plain(payload));
        }
    }

    #[test]
    fn decompression_bomb_stops_at_announced_length() {
        let zeros = Bytes::from(vec![0; 8 << 20]);
        for compression in [Compression::Gzip, Compression::Snappy] {
            let mut message = EncodedPayload::compressed(zeros.clone(), compression, BOTH);
            message.len = 4 << 20;
            assert_eq!(message.decode(), Err(DecompressError), "{compression:?}");
        }
    }

    #[test]
    fn truncated_payload_fails_to_decompress() {
        for compression in [Compression::Gzip, Compression::Snappy] {
            let message = EncodedPayload::compressed(text(), compression, BOTH);
            let longer = EncodedPayload {
                len: message.len + 1,
                ..message.clone()
            };
            assert_eq!(longer.decode(), Err(DecompressError));
            let cut = EncodedPayload {
                bytes: message.bytes.slice(..message.wire_len() / 2),
                ..message
            };
            assert_eq!(cut.decode(), Err(DecompressError));
        }
    }
}
