//! Pings a suspect one last time before declaring it dead.
//!
//! In SWIM, a suspect only survives if gossip delivers the accusation to it and brings its
//! refutation back in time. Gossip can't be relied on for this when links between sites are broken.
//! Just before a suspicion expires, every node therefore sends the suspect three pings that carry
//! the accusation. The pings are one probe timeout (P) apart. An ack alone doesn't save the
//! suspect, but a refutation attached to the ack does.
//!
//! ```text
//! start                                  end − 3P     − 2P      − P       end
//!   |-------------- may be confirmed ------|- ping -----|- ping ---|- ping --|  declared dead
//! ```
//!
//! If a [port check](super::port_check) proves that the process has exited, the pings start
//! immediately and the rest of the timeout is skipped. If it suggests that the process is
//! [paused](super::paused_process), they are put off instead.
//!
//! Tested by `broken_link_between_larger_sites_kills_nobody`.

use std::time::Duration;

use phalanx_common::Timestamp;

const CHECK_PINGS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckLength {
    Full,
    /// Only the first ping is sent, unless the suspect has a known relay.
    Short,
}

/// A final check in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FinalCheck {
    /// How many pings have come due so far.
    pings: u32,
    next_at: Timestamp,
    length: CheckLength,
}

impl FinalCheck {
    pub(crate) const fn new(start: Timestamp, length: CheckLength) -> Self {
        Self {
            pings: 0,
            next_at: start,
            length,
        }
    }

    /// Returns how long a check takes if its pings are `interval` apart.
    pub(crate) fn duration(interval: Duration) -> Duration {
        interval * CHECK_PINGS
    }

    /// Moves on to the next ping and returns its position, counting from 0. Returns `None` once the
    /// suspect has missed them all.
    pub(crate) fn next_ping(&mut self, now: Timestamp, interval: Duration) -> Option<u32> {
        let ping = self.pings;
        (ping < CHECK_PINGS).then(|| {
            self.pings += 1;
            self.next_at = now + interval;
            ping
        })
    }

    pub(crate) fn postpone(&mut self, by: Duration) {
        self.next_at += by;
    }

    /// Returns when to send the next ping or, after the last one, declare the suspect dead.
    pub(crate) const fn next_at(&self) -> Timestamp {
        self.next_at
    }

    pub(crate) const fn length(&self) -> CheckLength {
        self.length
    }
}
