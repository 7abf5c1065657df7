//! The rule for stalled connections, and the rule for slow dials. Message connections use them too.
//!
//! # Slow dials
//!
//! TCP backs off while a path is cut, so a new dial succeeds sooner when the path is back. While
//! work waits for a slow dial, another dial starts beside it (see [`hedge_at`]). The first one goes
//! on, because the network may only be slow.
//!
//! # Stalled connections
//!
//! A connection can be open and deliver nothing, for example because a firewall has forgotten it.
//! So a ping precedes each request. The request does not wait for the ack. The ack is short and
//! comes first, so neither a long reply nor a slow one looks like silence.
//!
//! ```text
//!          Ping                   silent for stall_timeout           silent for handshake_timeout
//! idle ───────────> waiting ──────────────────────────> stalled ────────────────────────> closed
//!   └──<── acked ─────┘└──────────<── any bytes ───────────┘
//! ```
//!
//! A stalled connection gets no new work, and its requests are repeated on another one. It
//! stays open for now, because the member may only be paused. If its process is then killed, the
//! end of the connection is evidence of that.
//!
//! If a new connection works while the old one is still silent, the member is not paused. A
//! firewall has probably forgotten the connections with other members too. So all of them count as
//! stalled until they have acked a ping. Otherwise, a fetch would wait for each of its peers in
//! turn.
//!
//! The stall timeout grows with the time that the member needed for its last acks. Otherwise, each
//! ping to an overloaded member would cause a handshake, which adds to its load.

use std::time::Duration;

use tracing::trace;

use super::table::{LinkUsage, PeerLink, PeerTable};
use crate::admission::LinkId;
use crate::membership::context::MembershipContext;
use phalanx_gossip::member::{Lifecycle, MemberId};
use phalanx_gossip::swim::DisconnectKind;
use phalanx_gossip::wire::frame::{Frame, Request};
use phalanx_time::Timestamp;

/// The shortest time without a byte after which a connection with an unacked ping is stalled. It
/// covers two TCP retransmissions on most links, and leaves time to dial before the acks of voters
/// expire.
pub const STALL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The stall timeout of a slow member, in round-trip times. TCP uses the same factor after its
/// first measurement (RFC 6298).
const STALL_ROUND_TRIPS: u32 = 3;
/// The shortest time after which a dial is slow. It is a little longer than TCP waits before it
/// repeats a SYN (RFC 6298), so one lost packet causes no second dial.
const HEDGE_DELAY: Duration = Duration::from_millis(1_200);
/// The id of a ping that only tests the connection. Requests count from 1.
pub(super) const LIVENESS_PING: u64 = 0;

/// What a connection has delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Received {
    /// An ack, which answers a ping.
    Ack,
    /// Any other frame, or part of one.
    Other,
}

/// Returns when another dial starts beside the one of `dialed_at`, for work that has waited since
/// `waits_since`. The pauses grow while the same work waits, and stay short while new work comes.
#[must_use]
pub fn hedge_at(dialed_at: Timestamp, waits_since: Timestamp) -> Timestamp {
    dialed_at + (dialed_at.saturating_since(waits_since) * 2).max(HEDGE_DELAY)
}

/// The state of a connection that has unacked pings or is stalled.
#[derive(Debug, Default)]
pub(super) struct LivenessCheck {
    unacked_pings: u32,
    /// When the first ping was sent, until its ack arrives.
    first_ping_at: Option<Timestamp>,
    /// When the connection becomes stalled, or is closed. Without an unacked ping, it is the time
    /// at which the connection no longer counts as stalled.
    deadline: Option<Timestamp>,
    is_stalled: bool,
    /// True if it is stalled because of its own silence, and not that of another connection.
    has_timed_out: bool,
}

/// The last two times from a ping until its ack.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTrips {
    previous: Duration,
    last: Duration,
}

impl RoundTrips {
    /// Records the time that an ack has taken.
    pub const fn record(&mut self, sample: Duration) {
        self.previous = std::mem::replace(&mut self.last, sample);
    }

    /// Returns the time of silence after which a connection with an unacked ping is stalled.
    #[must_use]
    pub fn stall_timeout(&self) -> Duration {
        // The shorter time counts, because one pause must not delay the detection of a later stall.
        let round_trip = self.previous.min(self.last);
        round_trip
            .saturating_mul(STALL_ROUND_TRIPS)
            .max(STALL_TIMEOUT)
    }
}

/// Returns when a connection is stalled if it is silent from now on.
fn stall_deadline(context: &MembershipContext<'_>, round_trips: Option<&RoundTrips>) -> Timestamp {
    let timeout = round_trips.map_or(STALL_TIMEOUT, RoundTrips::stall_timeout);
    context.now + timeout.min(context.options.handshake_timeout.max(STALL_TIMEOUT))
}

impl PeerTable {
    /// Sends a request, and watches its connection.
    pub(super) fn send_request(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        id: u64,
        request: Request,
    ) {
        if request == Request::Ping {
            return self.ping(context, link, id);
        }
        // Bytes that have just arrived prove nothing, because they may have waited while this
        // process was paused. Only a join needs no ping, because admission has a deadline for it.
        if self.open[&link].is_member_link() {
            self.ping(context, link, LIVENESS_PING);
        }
        context.send(link, Frame::Request { id, request });
    }

    /// Pings before gossip, unless the connection is being checked or has just delivered something.
    /// Gossip tolerates loss, so it is enough if a later body finds the stall.
    pub(super) fn ping_if_silent(&mut self, context: &mut MembershipContext<'_>, link: LinkId) {
        if !self.checks.contains_key(&link) && self.open[&link].received_at < context.now {
            self.ping(context, link, LIVENESS_PING);
        }
    }

    /// Sends a ping, and starts to wait for its ack.
    fn ping(&mut self, context: &mut MembershipContext<'_>, link: LinkId, id: u64) {
        let round_trips = self.round_trips.get(&self.open[&link].peer);
        let check = self.checks.entry(link).or_default();
        let deadline = if check.is_stalled {
            context.deadline()
        } else {
            stall_deadline(context, round_trips)
        };
        if check.unacked_pings == 0 {
            check.deadline = Some(deadline);
            check.first_ping_at = Some(context.now);
        }
        check.unacked_pings = check.unacked_pings.saturating_add(1);
        let request = Request::Ping;
        context.send(link, Frame::Request { id, request });
    }

    /// Records that a connection has delivered a frame, or a part of one.
    pub(in crate::membership) fn record_received(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        received: Received,
    ) {
        let is_ack = received == Received::Ack;
        let Some(open) = self.open.get_mut(&link) else {
            return;
        };
        open.received_at = context.now;
        let Some(check) = self.checks.get_mut(&link) else {
            return;
        };
        let peer = open.peer.clone();
        let was_stalled = std::mem::take(&mut check.is_stalled);
        check.has_timed_out = false;
        check.unacked_pings = check.unacked_pings.saturating_sub(is_ack.into());
        if let Some(sent_at) = check.first_ping_at.take_if(|_| is_ack) {
            let round_trips = self.round_trips.entry(peer.clone()).or_default();
            round_trips.record(context.now.saturating_since(sent_at));
        }
        check.deadline = Some(stall_deadline(context, self.round_trips.get(&peer)));
        if check.unacked_pings == 0 {
            self.checks.remove(&link);
        }
        if was_stalled {
            self.ping_stalled(context, |id| *id == peer);
        }
    }

    /// Returns when the next connection stalls or is closed.
    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.checks
            .values()
            .filter_map(|check| check.deadline)
            .min()
    }

    /// Tests the older connections after a new one with this member has opened.
    pub(super) fn check_older_links(
        &mut self,
        context: &mut MembershipContext<'_>,
        peer: &MemberId,
    ) {
        let mut checks = self.checks.iter();
        if checks.any(|(link, check)| check.has_timed_out && self.open[link].peer == *peer) {
            for check in self.checks.values_mut() {
                check.has_timed_out = false;
            }
            self.stall_idle_links(context.now, None, |_| true);
            self.ping_stalled(context, |_| true);
        } else {
            self.ping_stalled(context, |id| id == peer);
        }
    }

    /// Pings the idle connections with some members that count as stalled only because another one
    /// was. Each of them then recovers or is closed.
    fn ping_stalled(
        &mut self,
        context: &mut MembershipContext<'_>,
        is_pinged: impl Fn(&MemberId) -> bool,
    ) {
        let idle: Vec<_> = self
            .checks
            .iter()
            .filter(|(link, check)| check.unacked_pings == 0 && is_pinged(&self.open[*link].peer))
            .map(|(link, _)| *link)
            .collect();
        for link in idle {
            self.ping(context, link, LIVENESS_PING);
        }
    }

    /// Handles the connections that have been silent for too long.
    pub(super) fn handle_silence(&mut self, context: &mut MembershipContext<'_>) {
        debug_assert!(
            self.checks.keys().all(|link| self.open.contains_key(link)),
            "a liveness check should not outlive its connection"
        );
        let now = context.now;
        let is_due = |check: &LivenessCheck| check.deadline.is_some_and(|at| at <= now);
        while let Some((&link, check)) = self.checks.iter_mut().find(|(_, check)| is_due(check)) {
            let peer = self.open[&link].peer.clone();
            if check.unacked_pings == 0 {
                trace!(%peer, %link, "idle connection is usable again");
                self.checks.remove(&link);
                continue;
            }
            if check.is_stalled {
                trace!(%peer, %link, "closing a stalled connection");
                // The `Bye` precedes the FIN, so the member never takes this for a crash.
                self.remove(link, Some(DisconnectKind::Lost));
                context.admission.close(now, link, None);
                self.ping_stalled(context, |id| *id == peer);
                continue;
            }
            check.is_stalled = true;
            check.has_timed_out = true;
            check.deadline = Some(context.deadline());
            trace!(%peer, %link, "connection stalled");
            // A firewall forgets all connections at once. Nothing is sent on the idle ones yet,
            // because the member may be paused.
            self.stall_idle_links(now, None, |id| *id == peer);
            let is_cut_off = self.member_links(&peer).all(|it| self.is_stalled(it.1));
            // A node that is on its way out only dials on demand. When many nodes leave together,
            // stalls come from overload, which more handshakes would make worse.
            let is_staying = context.swim.local().record().lifecycle == Lifecycle::Active;
            if is_cut_off && is_staying && context.is_live(&peer) {
                self.ensure_dialed(context, &peer);
            }
        }
    }

    /// Removes a connection that has ended without a `Bye`. After a reset, the idle connections
    /// with the member count as stalled. Its process may be dying, and a request on one of them
    /// would cause another reset instead of the FIN that is evidence of that.
    pub(in crate::membership) fn handle_end(
        &mut self,
        now: Timestamp,
        link: LinkId,
        end: DisconnectKind,
    ) {
        let is_reset = self.open.get(&link).is_some_and(PeerLink::is_member_link)
            && end == DisconnectKind::Lost;
        if let Some(closed) = self.remove(link, Some(end)).filter(|_| is_reset) {
            let peer = closed.peer.clone();
            // This cannot last until a new connection opens, because a firewall may refuse that.
            self.stall_idle_links(now, Some(now + STALL_TIMEOUT), |id| *id == peer);
        }
    }

    /// Returns whether a connection must get no new work.
    pub(super) fn is_stalled(&self, link: LinkId) -> bool {
        self.checks.get(&link).is_some_and(|check| check.is_stalled)
    }

    /// Marks the connections with some members as stalled, unless they were used recently.
    fn stall_idle_links(
        &mut self,
        now: Timestamp,
        until: Option<Timestamp>,
        is_marked: impl Fn(&MemberId) -> bool,
    ) {
        for (link, open) in self.open.iter().filter(|(_, open)| is_marked(&open.peer)) {
            if matches!(open.purpose, LinkUsage::Member { last_used } if last_used + STALL_TIMEOUT <= now)
            {
                self.checks.entry(*link).or_insert_with(|| {
                    trace!(peer = %open.peer, %link, "marking an idle connection as stalled");
                    LivenessCheck {
                        deadline: until,
                        is_stalled: true,
                        ..LivenessCheck::default()
                    }
                });
            }
        }
    }
}
