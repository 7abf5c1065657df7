//! Buffers for stream data.
//!
//! Small chunks are coalesced to keep memory use close to the number of bytes buffered.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

/// Chunks smaller than this are copied. Larger chunks are kept as slices, and a slice keeps its
/// entire read buffer alive. This threshold limits how much memory is wasted per buffered byte.
pub(crate) const COPIED_LEN_MAX: usize = 48 * 1024;

/// The size at which a coalesced chunk is closed and a new one started.
const COALESCED_LEN: usize = 64 * 1024;

/// The data buffered for one direction of a stream.
#[derive(Debug, Default)]
pub(crate) struct ChunkQueue {
    chunks: VecDeque<Bytes>,
    coalesced: BytesMut,
    len: usize,
}

impl ChunkQueue {
    pub(crate) fn push(&mut self, bytes: Bytes) {
        if bytes.len() < COPIED_LEN_MAX {
            self.push_slice(&bytes);
            return;
        }
        self.len += bytes.len();
        self.flush_coalesced();
        self.chunks.push_back(bytes);
    }

    pub(crate) fn push_slice(&mut self, bytes: &[u8]) {
        self.len += bytes.len();
        self.coalesced.extend_from_slice(bytes);
        if self.coalesced.len() >= COALESCED_LEN {
            self.flush_coalesced();
        }
    }

    /// Removes up to `max` bytes from the front, or returns `None` if the queue is empty.
    pub(crate) fn pop(&mut self, max: usize) -> Option<Bytes> {
        if self.chunks.is_empty() {
            self.flush_coalesced();
        }
        let first = self.chunks.front_mut()?;
        let popped = if first.len() > max {
            first.split_to(max)
        } else {
            self.chunks.pop_front()?
        };
        self.len -= popped.len();
        Some(popped)
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Estimates memory use, counting only a slice's own length rather than the buffer it pins.
    #[cfg(test)]
    pub(crate) fn memory_len(&self) -> usize {
        let whole: usize = self.chunks.iter().map(Bytes::len).sum();
        whole + self.coalesced.capacity() + self.chunks.len() * size_of::<Bytes>()
    }

    fn flush_coalesced(&mut self) {
        if !self.coalesced.is_empty() {
            self.chunks.push_back(self.coalesced.split().freeze());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_queue_preserves_bytes_in_order() {
        let mut chunks = ChunkQueue::default();
        let mut expected = Vec::new();
        for (fill, len) in [
            (1, 5),
            (2, 40_000),
            (3, 1),
            (4, 70_000),
            (5, 31_000),
            (6, 2),
        ] {
            chunks.push(vec![fill; len].into());
            expected.extend(vec![fill; len]);
        }
        assert_eq!(chunks.len(), expected.len());
        let mut got = Vec::new();
        while let Some(bytes) = chunks.pop(30_000) {
            assert!((1..=30_000).contains(&bytes.len()));
            got.extend_from_slice(&bytes);
        }
        assert!(chunks.is_empty() && got == expected);
    }

    #[test]
    fn chunk_queue_coalesces_short_pieces() {
        let mut chunks = ChunkQueue::default();
        for _ in 0..1 << 20 {
            chunks.push_slice(&[0]);
        }
        assert!(chunks.chunks.len() <= (1 << 20) / COALESCED_LEN);
    }
}
