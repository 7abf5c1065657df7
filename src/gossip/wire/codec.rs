//! Encodes and decodes with bincode. No other module calls bincode.
//!
//! It uses the standard configuration, which is little endian with integers of variable length.
//! Decoding has a limit for memory, not for bytes. A sequence counts as `size_of::<T>() × len`. For
//! this reason, the limit is a multiple of [`FRAME_LEN_MAX`].
//!
//! Types that `phalanx` exports must not implement bincode's traits, or replacing bincode would be a
//! breaking change. Wire structs encode those fields with `#[bincode(with_serde)]` instead.
//!
//! One value can have several encodings, because a number can have a longer form than necessary.
//! For this reason, always hash, compare and forward the received bytes, and never encode a
//! received value again.

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use bincode::{BorrowDecode, Encode};

/// The longest payload of a frame, in bytes.
pub const FRAME_LEN_MAX: usize = 512 * 1024;
/// The most memory that decoding one value may use, in bytes. It is 8 times the size of the largest
/// frame.
pub const DECODE_MEMORY_MAX: usize = 8 * FRAME_LEN_MAX;

type BincodeConfig = Configuration<LittleEndian, Varint, Limit<DECODE_MEMORY_MAX>>;

const CONFIG: BincodeConfig = bincode::config::standard().with_limit::<DECODE_MEMORY_MAX>();

/// The reason why bytes cannot be decoded. The sender is at fault. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The bytes end too early, exceed the limit, or have an invalid value.
    #[error("malformed {what}")]
    Malformed {
        /// The type of the expected value.
        what: &'static str,
    },
    /// There are more bytes after the value than its place allows.
    #[error("{left} trailing bytes after {what}")]
    Trailing {
        /// The type of the expected value.
        what: &'static str,
        /// The number of additional bytes.
        left: usize,
    },
}

/// Appends `value` to `out`.
pub(crate) fn encode_into<T: Encode>(value: &T, out: &mut Vec<u8>) {
    bincode::encode_into_std_write(value, out, bincode::config::standard())
        .expect("encoding a wire type into a Vec cannot fail");
}

/// Returns the encoding of `value`.
pub(crate) fn encode<T: Encode>(value: &T) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    encode_into(value, &mut out);
    out
}

/// Decodes the value at the start of `bytes`. Returns the value and its length in bytes.
pub(crate) fn decode_prefix<'a, T: BorrowDecode<'a, ()>>(
    what: &'static str,
    bytes: &'a [u8],
) -> Result<(T, usize), DecodeError> {
    bincode::borrow_decode_from_slice(bytes, CONFIG).map_err(|_| DecodeError::Malformed { what })
}

/// Decodes the value at the start of `bytes`. The rest is skipped, because a later release may append
/// fields. The caller must limit the length of `bytes`.
pub(crate) fn decode<'a, T: BorrowDecode<'a, ()>>(
    what: &'static str,
    bytes: &'a [u8],
) -> Result<T, DecodeError> {
    decode_prefix(what, bytes).map(|(value, _)| value)
}

/// Returns the start of a text, up to `len_max` bytes. It never cuts a character.
#[must_use]
pub fn truncate_str(text: &str, len_max: usize) -> &str {
    let mut ends = (0..=len_max.min(text.len()))
        .rev()
        .filter(|end| text.is_char_boundary(*end));
    &text[..ends.next().unwrap_or_default()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_respects_char_boundaries() {
        for (len_max, start) in [(0, ""), (1, "a"), (2, "a"), (3, "aé"), (9, "aéb")] {
            assert_eq!(truncate_str("aéb", len_max), start);
        }
    }
}
