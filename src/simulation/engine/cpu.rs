//! How much CPU time a slow node spends on each input.
//!
//! A slow node's service time says how long one datagram or frame takes. All other work is scaled
//! in proportion to what it costs a real node, so that an extra TLS handshake adds as much load as
//! it would in production. The figures are rough estimates, and only their ratios matter.

use std::time::Duration;

/// A real node's CPU time per message, including system calls, wakeups and its share of the timers.
const MESSAGE_MICROS: u32 = 480;
/// The CPU time of a real TLS handshake, for both ends together.
const HANDSHAKE_MICROS: u32 = 2_300;
/// The CPU time needed to verify a member's identity and record.
const IDENTITY_MICROS: u32 = 260;

/// Work that keeps a slow node busy.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CpuWork {
    /// Handling a datagram or frame, including any response.
    Message,
    /// Generating the ClientHello or verifying the ServerHello.
    DialerFlight,
    /// Answering a ClientHello, which accounts for the listener's whole half of the handshake.
    ListenerFlight,
    /// Signing or verifying an identity, or verifying a certificate chain.
    Identity,
}

impl CpuWork {
    const fn real_micros(self) -> u32 {
        match self {
            Self::Message => MESSAGE_MICROS,
            Self::DialerFlight => HANDSHAKE_MICROS / 4,
            Self::ListenerFlight => HANDSHAKE_MICROS / 2,
            Self::Identity => IDENTITY_MICROS,
        }
    }
}

/// How long a node takes to process each message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceTime {
    pub(crate) per_message: Duration,
    pub(crate) factor: u32,
}

impl ServiceTime {
    pub(crate) const fn new(per_message: Duration) -> Self {
        Self {
            per_message,
            factor: 1,
        }
    }

    /// Returns whether work takes the node any time at all.
    pub(crate) const fn is_slow(self) -> bool {
        !self.per_message.is_zero() && self.factor > 0
    }

    pub(crate) fn of(self, work: CpuWork) -> Duration {
        let per_message = self.per_message.saturating_mul(self.factor);
        per_message.saturating_mul(work.real_micros()) / MESSAGE_MICROS
    }
}
