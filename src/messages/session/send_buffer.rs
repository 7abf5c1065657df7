//! Buffers outgoing bytes, coalescing small chunks and avoiding copies of large ones.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

use crate::wire::SessionFrame;

/// Chunks up to this size are coalesced, since copying them is cheaper than writing them
/// separately.
const COALESCED_LEN_MAX: usize = 4 * 1024;

/// Outgoing bytes waiting to be written to the socket.
#[derive(Debug, Default)]
pub struct SendBuffer {
    pieces: VecDeque<Bytes>,
    coalesced: BytesMut,
    len: usize,
}

impl SendBuffer {
    /// Appends bytes to the buffer.
    pub fn push(&mut self, bytes: Bytes) {
        self.len += bytes.len();
        if bytes.len() <= COALESCED_LEN_MAX {
            self.coalesced.extend_from_slice(&bytes);
            return;
        }
        self.flush_coalesced();
        self.pieces.push_back(bytes);
    }

    pub(crate) fn push_frame(&mut self, id: u64, frame: &SessionFrame) {
        let before = self.coalesced.len();
        frame.encode_head(id, &mut self.coalesced);
        self.len += self.coalesced.len() - before;
        if let Some(data) = frame.data() {
            self.push(data.clone());
        }
    }

    /// Discards the first `count` bytes after they have been written.
    ///
    /// # Panics
    ///
    /// Panics if `count` exceeds the buffer's length.
    pub fn advance(&mut self, mut count: usize) {
        self.len -= count;
        while let Some(first) = self.pieces.front_mut() {
            if count < first.len() {
                first.advance(count);
                return;
            }
            count -= first.len();
            self.pieces.pop_front();
        }
        self.coalesced.advance(count);
    }

    /// Fills `slices` from the front of the buffer for a vectored write, and returns how many were
    /// filled.
    pub fn fill<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let coalesced = Some(&self.coalesced[..]).filter(|bytes| !bytes.is_empty());
        let pieces = self.pieces.iter().map(|bytes| &bytes[..]).chain(coalesced);
        let mut count = 0;
        for (slot, bytes) in slices.iter_mut().zip(pieces) {
            *slot = IoSlice::new(bytes);
            count += 1;
        }
        count
    }

    /// Returns the number of buffered bytes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the buffer is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn flush_coalesced(&mut self) {
        if !self.coalesced.is_empty() {
            self.pieces.push_back(self.coalesced.split().freeze());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(buffer: &SendBuffer, count: usize) -> Vec<u8> {
        let mut slices = [IoSlice::new(&[]); 16];
        let filled = buffer.fill(&mut slices);
        slices[..filled]
            .iter()
            .flat_map(|slice| slice.iter())
            .take(count)
            .copied()
            .collect()
    }

    #[test]
    fn send_buffer_keeps_order_across_partial_writes() {
        for step in [1, 7, 5_000, 100_000] {
            let mut buffer = SendBuffer::default();
            let mut expected = Vec::new();
            for (fill, len) in [(1, 10), (2, 9_000), (3, 1), (4, 2), (5, 20_000), (6, 30)] {
                buffer.push(vec![fill; len].into());
                expected.extend(vec![fill; len]);
            }
            let mut written = Vec::new();
            while !buffer.is_empty() {
                let count = step.min(buffer.len());
                written.extend(first(&buffer, count));
                buffer.advance(count);
            }
            assert_eq!(written, expected);
        }
    }
}
