//! Self-verifying payloads.
//!
//! The first eight bytes are an id that determines the length and the rest of the content, so a
//! reader can detect missing, altered or reordered bytes.

use bytes::Bytes;

const ID_LEN: usize = 8;
/// Most payloads fit in one packet, to save CPU time.
const SHORT_LEN_MAX: u64 = 500;
/// Long payloads span several packets, TLS records and frames.
const LONG_LEN_MAX: u64 = 40_000;
/// One out of this many payloads is long.
const LONG_ONE_IN: u64 = 16;

pub(super) fn new(id: u64) -> Bytes {
    let len_max = match id % LONG_ONE_IN {
        0 => LONG_LEN_MAX,
        _ => SHORT_LEN_MAX,
    };
    let mut bytes = Vec::new();
    for index in 0..=(id / LONG_ONE_IN) % (len_max / ID_LEN as u64) {
        bytes.extend_from_slice(&id.wrapping_add(index).to_be_bytes());
    }
    bytes.into()
}

/// Returns the payload id to use when replying to `id`.
pub(super) const fn reply_id(id: u64) -> u64 {
    !id
}

/// Asserts that `bytes` is the start of a valid payload. Returns its id, or `None` if `bytes` is
/// too short to contain one.
pub(super) fn verify_prefix(bytes: &[u8]) -> Option<u64> {
    let id = u64::from_be_bytes(*bytes.first_chunk::<ID_LEN>()?);
    assert!(
        new(id).starts_with(bytes),
        "payload {id} should arrive intact"
    );
    Some(id)
}

/// Asserts that `bytes` is a complete payload and returns its id.
pub(super) fn verify(bytes: &[u8]) -> u64 {
    let whole = verify_prefix(bytes).filter(|id| new(*id).len() == bytes.len());
    whole.unwrap_or_else(|| panic!("a payload was silently truncated to {} bytes", bytes.len()))
}
