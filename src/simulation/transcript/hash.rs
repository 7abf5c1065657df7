//! Hashes all the events in a run into a single number.

use phalanx_common::Timestamp;

/// A running hash that consumes eight bytes at a time. It is fast and platform-independent, but not
/// cryptographically secure.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TraceHash(u64);

impl TraceHash {
    pub(super) const fn get(self) -> u64 {
        self.0
    }

    /// Hashes an event. `numbers` must always have the same length for a given `kind`.
    pub(super) fn add(&mut self, at: Timestamp, kind: TraceEventKind, node: u64, numbers: &[u64]) {
        self.step(at.as_micros());
        self.step(kind as u64);
        self.step(node);
        for number in numbers {
            self.step(*number);
        }
    }

    pub(super) fn add_text(&mut self, text: &str) {
        self.step(text.len() as u64);
        let (words, rest) = text.as_bytes().as_chunks::<8>();
        for word in words {
            self.step(u64::from_le_bytes(*word));
        }
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.step(u64::from_le_bytes(last));
    }

    const fn step(&mut self, word: u64) {
        // The odd multiplier is 2^64 divided by the golden ratio. Rotating mixes the high bits back
        // into the low ones.
        self.0 = (self.0 ^ word)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(29);
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum TraceEventKind {
    Change = 1,
    Delivery,
    Text,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(at: u64, node: u64, numbers: &[u64], text: &str) -> u64 {
        let mut hash = TraceHash::default();
        hash.add(
            Timestamp::from_micros(at),
            TraceEventKind::Text,
            node,
            numbers,
        );
        hash.add_text(text);
        hash.get()
    }

    #[test]
    fn trace_hash_depends_on_every_field() {
        let hashes = [
            hash(1, 1, &[7], "12345678"),
            hash(2, 1, &[7], "12345678"),
            hash(1, 2, &[7], "12345678"),
            hash(1, 1, &[8], "12345678"),
            hash(1, 1, &[7], "123456789"),
            hash(1, 1, &[7], "12345678\0"),
        ];
        for (at, one) in hashes.iter().enumerate() {
            assert!(!hashes[at + 1..].contains(one));
        }
        assert_eq!(hash(1, 1, &[], "x"), hash(1, 1, &[], "x"));
    }
}
