//! Tracks the dials to each member, and decides when a slow dial is *hedged* with another attempt.
//!
//! TCP backs off during an outage, so once the network recovers, a fresh attempt will connect sooner
//! than an old one. If work is waiting on a slow dial, we therefore start another attempt in
//! parallel. The original keeps running in case the network is merely slow.
//!
//! Once the host has answered the SYN, a slow handshake usually means that one of the two nodes is
//! short of CPU, and another handshake would only add to its load. The network could still have
//! failed just then, so the dial is hedged in the end, but after a much longer wait. A node whose
//! acks are late as well doesn't hedge such a dial at all.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::interface::LinkId;
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_gossip::member::MemberId;

/// Minimum delay before hedging a dial. This is slightly longer than TCP's initial SYN timeout (RFC
/// 6298), so a single lost packet won't trigger a second dial.
const HEDGE_DELAY: Duration = Duration::from_millis(1_200);
/// How long a handshake with a host that has answered may make no progress before we try again.
/// Requests are guaranteed to work 5 s after an outage, and this leaves a second for the new
/// attempt.
const ANSWERED_HEDGE_DELAY: Duration = Duration::from_secs(4);

/// The dials in progress for one kind of connection, with at most one per member.
pub(crate) type Dials<Work> = BTreeMap<MemberId, Dial<Work>>;

/// The driver's request for a message connection.
#[derive(Debug)]
pub(super) struct MessageWait {
    pub(super) since: Timestamp,
    /// When to next consider hedging the dial.
    pub(super) hedge_at: Option<Timestamp>,
}

/// One or more attempts to connect to a member.
#[derive(Debug)]
pub(crate) struct Dial<Work> {
    /// The attempt whose failure ends the dial. Other attempts keep running, but can only succeed.
    pub(super) link: LinkId,
    /// When the latest attempt started.
    pub(super) dialed_at: Timestamp,
    /// When any attempt last made progress, once the host has accepted one of them over TCP.
    answered_at: Option<Timestamp>,
    /// What is waiting for the connection.
    pub(super) work: Work,
}

/// What to do about a dial that work is waiting on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hedge {
    /// The dial won't count as slow until this time.
    At(Timestamp),
    /// The dial is slow, so start another attempt.
    Now,
    /// The dial is slow, but our acks are late too, so it is almost certainly held up by overload.
    Overloaded,
}

impl<Work> Dial<Work> {
    pub(super) const fn new(now: Timestamp, link: LinkId, work: Work) -> Self {
        Self {
            link,
            dialed_at: now,
            answered_at: None,
            work,
        }
    }

    /// Records that an attempt has completed a handshake, and whether it is known to use TCP.
    ///
    /// Packet loss can stall QUIC for seconds at any point, so progress only postpones the hedge
    /// once the host has answered over TCP.
    pub(super) const fn record_progress(&mut self, now: Timestamp, is_over_tcp: bool) {
        if is_over_tcp || self.answered_at.is_some() {
            self.answered_at = Some(now);
        }
    }

    /// Decides whether to start another attempt, allowing the dial at least `floor`.
    pub(crate) fn hedge(&self, now: Timestamp, waits_since: Timestamp, floor: Duration) -> Hedge {
        let slow_at = self.slow_at(waits_since).max(waits_since + floor);
        if now < slow_at {
            Hedge::At(slow_at)
        } else if self.answered_at.is_some() && !floor.is_zero() {
            Hedge::Overloaded
        } else {
            Hedge::Now
        }
    }

    /// Returns when the latest attempt will count as slow.
    ///
    /// The delay grows with how long the work has been waiting, as given by `waits_since`. If a
    /// single request keeps waiting, attempts therefore become less frequent. If new work keeps
    /// arriving, they stay frequent.
    pub(crate) fn slow_at(&self, waits_since: Timestamp) -> Timestamp {
        let waited = self.dialed_at.saturating_since(waits_since);
        let slow_at = self.dialed_at + (waited * 2).max(HEDGE_DELAY);
        self.answered_at
            .map_or(slow_at, |at| slow_at.max(at + ANSWERED_HEDGE_DELAY))
    }

    /// Returns whether the attempts have stopped making progress, as they do if the member is lost
    /// or frozen. A handshake is given at least `floor`.
    pub(super) fn is_stuck(&self, now: Timestamp, floor: Duration) -> bool {
        match self.answered_at {
            Some(at) => at + ANSWERED_HEDGE_DELAY.max(floor) <= now,
            None => self.dialed_at + HEDGE_DELAY <= now,
        }
    }
}

/// Returns whether this failure fails the waiting work, whichever attempt it ends.
///
/// `JoinFirst` shows that the network works, while the deciding attempt may still be backing off.
/// On a slow path, we might otherwise never learn that we need to rejoin.
pub(super) fn is_conclusive(code: RefusalCode) -> bool {
    code == RefusalCode::JoinFirst
}
