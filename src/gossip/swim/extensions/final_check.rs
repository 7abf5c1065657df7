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

use crate::swim::probe::pings::PingPurpose;
use crate::swim::probe::prober::ProbeHandler;
use crate::swim::state::index::MemberIndex;

pub(crate) const CHECK_PINGS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckLength {
    Full,
    /// Only the first ping is sent, unless the suspect has a known relay.
    Short,
}

impl ProbeHandler<'_> {
    /// Sends one of the final check's pings, usually along with a ping-req.
    pub(crate) fn check_suspect(&mut self, suspect: MemberIndex, ping: u32, length: CheckLength) {
        // Waiting for the second ping spares a healthy suspect, which answers the first. The third
        // tries again, since TCP would retransmit a lost packet too late.
        if ping >= 1 {
            self.check_for_pause(suspect);
        }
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
