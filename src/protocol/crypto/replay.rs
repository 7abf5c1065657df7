//! Replay protection for datagrams.
//!
//! As in IPsec (RFC 4303 §3.4.3), a sliding window tracks the last 64 sequence numbers from each
//! sender. A datagram is dropped if its number has been seen before or has fallen out of the
//! window. Gaps are normal, since a sender uses a single sequence for all recipients.

use std::collections::HashMap;

use phalanx_gossip::member::{Generation, MemberId};

/// The window size. Datagrams that trail the highest sequence number by this much or more are
/// rejected.
pub const REPLAY_WINDOW_LEN: u64 = 64;

/// The replay windows for all senders.
///
/// Windows are only created for members, so outsiders can't use them to consume memory.
#[derive(Debug, Default)]
pub struct ReplayWindows {
    // Never iterate over this map, or its order could leak into the outputs.
    windows: HashMap<MemberId, ReplayWindow>,
}

#[derive(Clone, Copy, Debug)]
struct ReplayWindow {
    generation: Generation,
    highest: u64,
    /// Bit n is set if sequence number `highest - n` has been received.
    seen: u64,
}

impl ReplayWindows {
    /// Records a sequence number, returning `true` if it is new and not too old for the window.
    ///
    /// `generation` must be the sender's current generation, since passing a different one resets
    /// the window.
    pub fn accept(&mut self, sender: &MemberId, generation: Generation, sequence: u64) -> bool {
        let fresh = ReplayWindow {
            generation,
            highest: 0,
            seen: 0,
        };
        let window = match self.windows.get_mut(sender) {
            Some(window) => window,
            None => self.windows.entry(sender.clone()).or_insert(fresh),
        };
        if window.generation != generation {
            *window = fresh;
        }
        window.accept(sequence)
    }

    /// Drops a forgotten member's window.
    pub fn forget(&mut self, sender: &MemberId) {
        self.windows.remove(sender);
    }
}

impl ReplayWindow {
    fn accept(&mut self, sequence: u64) -> bool {
        if sequence > self.highest {
            let ahead = sequence - self.highest;
            let ahead = u32::try_from(ahead).unwrap_or(u32::MAX);
            self.seen = self.seen.checked_shl(ahead).unwrap_or(0) | 1;
            self.highest = sequence;
            return true;
        }
        let behind = self.highest - sequence;
        if sequence == 0 || behind >= REPLAY_WINDOW_LEN {
            return false;
        }
        let bit = 1 << behind;
        let is_new = self.seen & bit == 0;
        self.seen |= bit;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn id() -> MemberId {
        MemberId::new("1").unwrap()
    }

    const GENERATION: Generation = Generation::new(7);

    #[test]
    fn replay_window_rejects_duplicates_and_old_numbers() {
        let mut replay = ReplayWindows::default();
        let rows = [
            (0, false, "numbers start at 1"),
            (1, true, "the first"),
            (1, false, "again"),
            (70, true, "some went to others"),
            (1, false, "again, long after"),
            (6, false, "64 below the highest"),
            (7, true, "63 below the highest"),
            (7, false, "again"),
            (69, true, "late, but in time"),
            (u64::MAX, true, "far ahead"),
            (u64::MAX - 63, true, "still in the window"),
            (u64::MAX - 64, false, "no longer"),
        ];
        for (sequence, accepted, what) in rows {
            assert_eq!(
                replay.accept(&id(), GENERATION, sequence),
                accepted,
                "{what}"
            );
        }
    }

    #[test]
    fn replay_window_resets_on_new_generation() {
        let mut replay = ReplayWindows::default();
        assert!(replay.accept(&id(), GENERATION, 9));
        assert!(replay.accept(&id(), GENERATION.next(), 9));
        assert!(!replay.accept(&id(), GENERATION.next(), 9));
    }

    #[test]
    fn forgetting_member_frees_its_replay_window() {
        let mut replay = ReplayWindows::default();
        assert!(replay.accept(&id(), GENERATION, 9));
        replay.forget(&id());
        assert!(replay.windows.is_empty());
    }

    proptest! {
        #[test]
        fn replay_window_matches_reference_model(
            sequences in proptest::collection::vec(1_u64..200, 1..300),
        ) {
            let mut replay = ReplayWindows::default();
            let mut seen = BTreeSet::new();
            for sequence in sequences {
                let highest = seen.last().copied().unwrap_or(0);
                let is_in_window = sequence + REPLAY_WINDOW_LEN > highest;
                let expected = is_in_window && !seen.contains(&sequence);
                prop_assert_eq!(replay.accept(&id(), GENERATION, sequence), expected);
                seen.insert(sequence);
            }
        }
    }
}
