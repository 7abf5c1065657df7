//! Payloads whose first eight bytes are their id. The id decides their length and all other bytes,
//! so a reader detects a byte that is missing, changed or in the wrong place.

use bytes::Bytes;

const ID_LEN: usize = 8;
/// Most payloads fit into one packet, because long ones cost CPU time.
const SHORT_LEN_MAX: u64 = 500;
/// The others need several packets, TLS records and frames.
const LONG_LEN_MAX: u64 = 40_000;
/// One of this many payloads is long.
const LONG_ONE_IN: u64 = 16;

/// Returns the payload with this id.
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

/// Returns the id of the reply to a payload.
pub(super) const fn reply_id(id: u64) -> u64 {
    !id
}

/// Asserts that these are the first bytes of a payload. Returns its id, if they include it.
pub(super) fn verify_prefix(bytes: &[u8]) -> Option<u64> {
    let id = u64::from_be_bytes(*bytes.first_chunk::<ID_LEN>()?);
    assert!(new(id).starts_with(bytes), "a payload has wrong bytes");
    Some(id)
}

/// Asserts that this is a whole payload, and returns its id.
pub(super) fn verify(bytes: &[u8]) -> u64 {
    let whole = verify_prefix(bytes).filter(|id| new(*id).len() == bytes.len());
    whole.unwrap_or_else(|| {
        panic!(
            "a payload ends early without an error, after {} bytes",
            bytes.len()
        )
    })
}
