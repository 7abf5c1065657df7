//! Puts a request or reply back together from its segments.

use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};

use super::streams::buffer::COPIED_LEN_MAX;

/// A message whose first segment has arrived.
#[derive(Debug)]
pub(crate) enum IncomingMessage {
    Complete(Bytes),
    Partial(Reassembly),
}

/// The segments received so far. Memory is only allocated as data actually arrives, whatever length
/// the peer declared.
#[derive(Debug)]
pub(crate) struct Reassembly {
    declared_len: u32,
    received: BytesMut,
}

/// Error returned when a message's segments exceed its declared length.
#[derive(Debug)]
pub(crate) struct OverrunError;

impl IncomingMessage {
    pub(crate) fn new(declared_len: u32, first: Bytes) -> Self {
        if first.len() != declared_len as usize {
            Self::Partial(Reassembly {
                declared_len,
                received: first[..].into(),
            })
        } else if first.len() < COPIED_LEN_MAX {
            // Keeping a short slice would pin a much larger read buffer.
            Self::Complete(Bytes::copy_from_slice(&first))
        } else {
            Self::Complete(first)
        }
    }
}

impl Reassembly {
    /// Appends a segment, and returns the whole message if that was the last one.
    pub(crate) fn push(&mut self, segment: &[u8]) -> Result<Option<Bytes>, OverrunError> {
        self.received.extend_from_slice(segment);
        match self.received.len().cmp(&(self.declared_len as usize)) {
            Ordering::Less => Ok(None),
            Ordering::Equal => Ok(Some(std::mem::take(&mut self.received).freeze())),
            Ordering::Greater => Err(OverrunError),
        }
    }

    pub(crate) const fn declared_len(&self) -> u32 {
        self.declared_len
    }

    #[cfg(test)]
    pub(crate) fn memory_len(&self) -> usize {
        self.received.capacity()
    }
}
