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
//! immediately and the rest of the timeout is skipped.
//!
//! Tested by `broken_link_between_larger_sites_kills_nobody`.

use std::time::Duration;

use crate::swim::probe::pings::PingPurpose;
use crate::swim::probe::prober::ProbeHandler;
use crate::swim::state::index::MemberIndex;
use crate::swim::state::suspicion::{Suspicion, Suspicions};
use phalanx_common::Timestamp;

const CHECK_PINGS: u32 = 3;

#[derive(Clone, Copy, Debug)]
pub(crate) struct FinalCheck {
    /// How many pings have come due so far.
    pings: u32,
    /// When to send the next ping or, after the last one, declare the suspect dead.
    pub(crate) next_at: Timestamp,
    length: CheckLength,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckLength {
    Full,
    /// Only the first ping is sent, unless the suspect has a known relay.
    Short,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SuspicionStep {
    Ping {
        suspect: MemberIndex,
        /// The ping's position in the check, counting from 0.
        ping: u32,
        length: CheckLength,
    },
    /// The suspicion has expired without a refutation.
    DeclareDead(MemberIndex),
}

impl FinalCheck {
    pub(crate) const fn new(start: Timestamp, length: CheckLength) -> Self {
        Self {
            pings: 0,
            next_at: start,
            length,
        }
    }
}

impl Suspicion {
    /// Returns when the final check must start for the suspicion to last `duration` in total.
    pub(crate) fn check_start(&self, duration: Duration) -> Timestamp {
        let check = self.timeout.ping_interval * CHECK_PINGS;
        self.start + duration.saturating_sub(check)
    }
}

impl Suspicions {
    /// Returns the next final-check step that is due. After [`SuspicionStep::DeclareDead`], the
    /// caller must cancel the suspicion.
    pub(crate) fn step(&mut self, now: Timestamp) -> Option<SuspicionStep> {
        let &(_, index) = self.checking.first().filter(|(at, _)| *at <= now)?;
        let check = self.get(index)?.check?;
        if check.pings == CHECK_PINGS {
            return Some(SuspicionStep::DeclareDead(index));
        }
        self.change(index, |suspicion| {
            suspicion.check = Some(FinalCheck {
                pings: check.pings + 1,
                next_at: now + suspicion.timeout.ping_interval,
                ..check
            });
        });
        Some(SuspicionStep::Ping {
            suspect: index,
            ping: check.pings,
            length: check.length,
        })
    }

    /// Records that a suspect's process has exited and starts its final check. Returns `false` if
    /// this was already known.
    pub(crate) fn set_proven(&mut self, index: MemberIndex) -> bool {
        let is_changed = !self.is_proven(index);
        self.change(index, |suspicion| {
            suspicion.is_proven = true;
            let check = FinalCheck::new(suspicion.start, CheckLength::Full);
            suspicion.check.get_or_insert(check);
        });
        is_changed
    }

    pub(crate) fn is_proven(&self, index: MemberIndex) -> bool {
        self.get(index).is_some_and(|suspicion| suspicion.is_proven)
    }
}

impl ProbeHandler<'_> {
    /// Sends one of the final check's pings, usually along with a ping-req.
    pub(crate) fn check_suspect(&mut self, suspect: MemberIndex, ping: u32, length: CheckLength) {
        let relay = match (ping, length, self.known_relay(suspect)) {
            (0, CheckLength::Short, _) => None,
            // This relay is only a guess, so use it for the first ping and try better candidates
            // for the later pings.
            (0, CheckLength::Full, _) => self.sample_known_relay(suspect),
            // The direct path is broken, so even a short check needs the relay.
            (_, _, Some(relay)) => Some(relay),
            (_, CheckLength::Short, None) => return,
            // A random relay may be behind the same broken link as the suspect.
            (_, CheckLength::Full, None) => {
                let responder = self.responders(suspect).nth(ping as usize - 1);
                responder.or_else(|| self.sample_alive(suspect))
            }
        };
        let nonce = self.nonce(suspect, PingPurpose::Check);
        self.sender.check_suspect(suspect, nonce);
        if let Some(relay) = relay {
            let nonce = self.nonce(relay, PingPurpose::Check);
            self.sender.ping_req(relay, suspect, nonce);
        }
    }
}
