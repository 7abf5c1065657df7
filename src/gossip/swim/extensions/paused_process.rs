//! Gives a paused process the whole `failure_timeout` to resume.
//!
//! Confirmations shorten a suspicion because they rule out a bad link, but they can't tell a lost
//! host from a process that is only paused. The host's kernel can, since it keeps accepting
//! connections for a paused process (compare Falcon, Leners et al., SOSP 2011).
//!
//! If any [port check](super::port_check) finds a suspect's port open, its
//! [final check](super::final_check) is therefore put off until it has been silent for
//! `failure_timeout`. A final check that starts sooner includes a port check, so every node finds
//! out in time without delaying the verdict on a lost host.
//!
//! An open port is ignored if it belongs to a successor, which gives itself away by rejecting our
//! handshake or asking to join, or to a proxy that hangs up. It is also ignored if UDP is disabled,
//! which suggests a service mesh whose proxies accept connections even for lost hosts.
//!
//! Tested by `pause_just_under_failure_timeout_is_survived`.

use std::time::Duration;

use crate::swim::config::SwimConfig;
use crate::swim::output::PortState;
use phalanx_common::Timestamp;

/// An observation that bears on whether a suspect is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PauseEvidence {
    PortOpen,
    PortRefused,
    /// A probe went unanswered for this long.
    Silence(Duration),
    /// A process is running at the suspect's address, but doesn't answer as the suspect.
    OtherProcess,
}

impl PauseEvidence {
    pub(crate) const fn from_port(state: PortState) -> Option<Self> {
        match state {
            PortState::Open => Some(Self::PortOpen),
            PortState::Refused => Some(Self::PortRefused),
            PortState::HungUp => Some(Self::OtherProcess),
            PortState::PresumedOpen | PortState::NoResponse => None,
        }
    }
}

/// Tracks whether a suspect is paused, and how long it may stay that way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PauseAllowance {
    state: PauseState,
    silent_since: Timestamp,
    failure_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PauseState {
    Possible,
    Likely,
    RuledOut,
}

impl PauseAllowance {
    /// Creates the allowance for a member that has just become suspect.
    pub(crate) fn new(now: Timestamp, config: &SwimConfig, has_udp: bool) -> Self {
        Self {
            state: if has_udp {
                PauseState::Possible
            } else {
                PauseState::RuledOut
            },
            // An accusation doesn't say how long the probe waited, but it was at least this long.
            silent_since: now - config.effective_probe_interval(),
            failure_timeout: config.failure_timeout,
        }
    }

    pub(crate) fn record(&mut self, now: Timestamp, evidence: PauseEvidence) {
        if self.state == PauseState::RuledOut {
            return;
        }
        match evidence {
            PauseEvidence::PortOpen => self.state = PauseState::Likely,
            // The refusal may have come from a firewall.
            PauseEvidence::PortRefused => self.state = PauseState::Possible,
            PauseEvidence::OtherProcess => self.state = PauseState::RuledOut,
            PauseEvidence::Silence(duration) => {
                self.silent_since = self.silent_since.min(now - duration);
            }
        }
    }

    /// Discounts time during which this node wasn't listening.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.silent_since += by;
    }

    /// Returns the earliest time for the final check, if the suspect seems to be paused.
    pub(crate) fn hold_until(&self) -> Option<Timestamp> {
        self.seems_paused().then(|| self.expires_at())
    }

    pub(crate) fn seems_paused(&self) -> bool {
        self.state == PauseState::Likely
    }

    /// Returns whether finding the suspect's port open would give it more time.
    pub(crate) fn needs_port_check(&self, now: Timestamp) -> bool {
        self.state == PauseState::Possible && now < self.expires_at()
    }

    fn expires_at(&self) -> Timestamp {
        self.silent_since + self.failure_timeout
    }
}
