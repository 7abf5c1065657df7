//! Compresses and decompresses payloads, moving large ones to a blocking thread so they don't delay
//! other messages.

use bytes::Bytes;

use crate::runtime::traits::NodeRuntime;
use phalanx_messages::{Compression, DecompressError, EncodedPayload};

/// The payload size at which another thread becomes worthwhile. Compressing this much takes about a
/// millisecond.
const LONG_LEN_MIN: usize = 64 * 1024;

/// Returns whether `message` should be decompressed on a blocking thread.
pub(super) fn is_long(message: &EncodedPayload) -> bool {
    message.is_compressed() && message.len() >= LONG_LEN_MIN
}

/// Returns whether `payload` should be compressed on a blocking thread.
pub(super) const fn is_long_payload(payload: &Bytes) -> bool {
    payload.len() >= LONG_LEN_MIN
}

/// Encodes a payload, compressing it if possible.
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
    // If the runtime is shutting down, fall back to the uncompressed payload.
    let compressed = runtime.run_blocking(compressed).await;
    compressed.unwrap_or_else(|| EncodedPayload::plain(plain))
}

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
