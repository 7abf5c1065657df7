//! Compression that does not delay other messages. Long payloads are compressed in a thread for
//! slow work.

use bytes::Bytes;

use crate::runtime::traits::NodeRuntime;
use phalanx_messages::{Compression, DecompressError, EncodedPayload};

/// The minimum length of a payload that is worth another thread. It takes about a millisecond.
const LONG_LEN_MIN: usize = 64 * 1024;

/// Returns whether it takes long to decompress this message.
pub(super) fn is_long(message: &EncodedPayload) -> bool {
    message.is_compressed() && message.len() >= LONG_LEN_MIN
}

/// Returns whether it takes long to compress this payload.
pub(super) const fn is_long_payload(payload: &Bytes) -> bool {
    payload.len() >= LONG_LEN_MIN
}

/// Returns the message for a payload, compressed if possible.
pub(super) async fn compress(
    runtime: &dyn NodeRuntime,
    payload: Bytes,
    compression: Compression,
    supported: u8,
) -> EncodedPayload {
    if !is_long_payload(&payload) {
        return EncodedPayload::compressed(payload, compression, supported);
    }
    let plain = payload.clone();
    let compressed = move || EncodedPayload::compressed(payload, compression, supported);
    // There is no result if the runtime is shutting down.
    let compressed = runtime.run_blocking(compressed).await;
    compressed.unwrap_or_else(|| EncodedPayload::plain(plain))
}

/// Returns the payload of a message.
pub(super) async fn decompress(
    runtime: &dyn NodeRuntime,
    message: EncodedPayload,
) -> Result<Bytes, DecompressError> {
    if !is_long(&message) {
        return message.decode();
    }
    let decompressed = runtime.run_blocking(move || message.decode()).await;
    decompressed.unwrap_or(Err(DecompressError))
}
