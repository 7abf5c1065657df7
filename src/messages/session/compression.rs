//! Optional compression for message payloads.
//!
//! Decompression is bounded by the length that the sender declared, which has already been checked
//! against the size limit when the message arrived.

use bytes::Bytes;

use crate::wire::PayloadEncoding;
#[cfg(feature = "compression")]
use crate::wire::{COMPRESSION_GZIP, COMPRESSION_SNAPPY};

/// The minimum size in bytes for a message to be compressed. Below this, compression costs more
/// than it saves.
pub const COMPRESSED_LEN_MIN: usize = 1024;

/// The algorithm used to compress messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// Gzip, which compresses better than Snappy but is slower.
    #[cfg(feature = "compression")]
    Gzip,
    /// Snappy, which is faster than gzip but compresses less.
    #[cfg(feature = "compression")]
    Snappy,
}

/// A request or reply payload in its wire form, which may be compressed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodedPayload {
    pub(crate) encoding: PayloadEncoding,
    pub(crate) len: u32,
    /// The bytes as sent on the wire.
    pub bytes: Bytes,
}

/// Error returned when a payload is corrupt or doesn't decompress to its declared length.
///
/// This is a protocol violation by the sender and closes the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("message did not decompress to its declared length")]
pub struct DecompressError;

impl EncodedPayload {
    /// Wraps a payload without compressing it.
    ///
    /// The recorded length saturates at 4 GiB, so anything longer is still refused as too large.
    #[must_use]
    pub fn plain(payload: Bytes) -> Self {
        Self {
            encoding: PayloadEncoding::Plain,
            len: u32::try_from(payload.len()).unwrap_or(u32::MAX),
            bytes: payload,
        }
    }

    /// Compresses a payload, provided that the peer supports the algorithm and the result is
    /// smaller.
    ///
    /// `supported` is the peer's [`compressions`](crate::wire::SessionSettings::compressions)
    /// setting. Compression can be slow, so avoid holding a lock during this call.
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

    /// Returns the original payload, decompressing it if necessary.
    ///
    /// Decompression can be slow, so avoid holding a lock during this call.
    ///
    /// # Errors
    ///
    /// Returns [`DecompressError`] if the data is corrupt or doesn't match its declared length.
    /// Decompression stops as soon as that length is exceeded.
    pub fn decode(self) -> Result<Bytes, DecompressError> {
        match self.encoding {
            PayloadEncoding::Plain => Ok(self.bytes),
            #[cfg(feature = "compression")]
            PayloadEncoding::Gzip => codec::gunzip(&self.bytes, self.len as usize),
            #[cfg(feature = "compression")]
            PayloadEncoding::Snappy => codec::unsnappy(&self.bytes, self.len as usize),
            // We never advertised support for these.
            #[cfg(not(feature = "compression"))]
            PayloadEncoding::Gzip | PayloadEncoding::Snappy => Err(DecompressError),
        }
    }

    /// Returns whether the payload is compressed, in which case decoding it may be slow.
    #[must_use]
    pub const fn is_compressed(&self) -> bool {
        !matches!(self.encoding, PayloadEncoding::Plain)
    }

    /// Returns the uncompressed length in bytes.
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
    /// The algorithms that this build can decompress, as advertised to peers.
    #[cfg(feature = "compression")]
    pub(crate) const SUPPORTED: u8 = COMPRESSION_GZIP | COMPRESSION_SNAPPY;
    /// The algorithms that this build can decompress, as advertised to peers.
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

/// Wrappers around the gzip and Snappy crates.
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

    /// Grows the buffer only as data is decoded, and stops one byte past the declared length.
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

    /// Snappy data starts with its uncompressed length, which is checked against `len` before
    /// allocating.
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

    /// Returns incompressible bytes.
    fn noise(len: usize) -> Bytes {
        let mut rng = Pcg64::seed_from_u64(1);
        (0..len).map(|_| rng.next_u64() as u8).collect()
    }

    #[test]
    fn compression_shrinks_and_round_trips() {
        for compression in [Compression::Gzip, Compression::Snappy] {
            let message = EncodedPayload::compressed(text(), compression, BOTH);
            assert!(
                message.wire_len() < text().len() / 2,
                "{compression:?} should halve the text"
            );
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
