//! Detects connections that are open but deliver nothing, for example because a firewall has
//! forgotten them.
//!
//! A `Probe` frame precedes the work on a connection. Its ack is short and comes first, so a long
//! response on a slow link does not look like silence.
//!
//! ```text
//!          Probe                  silent for stall_timeout           silent for handshake_timeout
//! idle ───────────> waiting ──────────────────────────> stalled ────────────────────────> closed
//!   └──<── acked ─────┘└──────────<── any frame ───────────┘
//! ```
//!
//! A stalled connection gets no new work, and its unconfirmed jobs are repeated on another one. It
//! stays open for now, because the member may only be paused. If its process is then killed, the
//! end of the connection is evidence of that.
//!
//! If a new connection works while the old one is still silent, the member is not paused. A firewall
//! has probably forgotten the connections with other members too. So all of them count as stalled
//! until they have acked a probe. Otherwise, a fetch would wait for each of its peers in turn.
//!
//! The stall timeout grows with the time that the member needed for its last acks. Otherwise, each
//! probe of an overloaded member would cause a handshake, which adds to its load.

use std::time::Duration;

use super::jobs::{ConnectionWork, FetchRequest, FetchableKind, PendingPeerRequest};
use super::{LinkUsage, PeerConnections, UnfinishedWork};
use crate::admission::LinkId;
use crate::membership::context::MembershipContext;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::DisconnectKind;
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

/// The shortest time without a frame after which a connection with an unacked probe is stalled. It
/// covers two TCP retransmissions on most links, and leaves time to dial before the acks of voters
/// expire.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The stall timeout of a slow member, in round-trip times. TCP uses the same factor after its
/// first measurement (RFC 6298).
const STALL_ROUND_TRIPS: u32 = 3;
/// The number of a probe that only tests the connection. Failure detection counts from 1.
const LIVENESS_PROBE: u64 = 0;
/// The maximum number of unconfirmed jobs that are stored for one connection.
const UNCONFIRMED_MAX: usize = 16;

/// The state of a connection that has unacked probes or is stalled.
#[derive(Debug, Default)]
pub(super) struct LivenessCheck {
    unacked_probes: u32,
    /// When the first probe was sent, until its ack arrives.
    first_probe_at: Option<Timestamp>,
    /// When the connection becomes stalled, or is closed. `None` if no probe is unacked.
    pub(super) deadline: Option<Timestamp>,
    is_stalled: bool,
    /// True if it is stalled because of its own silence, and not that of another connection.
    has_timed_out: bool,
    /// The jobs that may not have arrived.
    unconfirmed: Vec<PendingPeerRequest>,
}

/// The last two times from a probe to a member until its ack.
#[derive(Debug, Default)]
pub(super) struct RoundTripSamples {
    previous: Duration,
    last: Duration,
}

impl RoundTripSamples {
    const fn record(&mut self, sample: Duration) {
        self.previous = std::mem::replace(&mut self.last, sample);
    }

    /// Returns the shorter time. One pause or cut must not delay the detection of a later stall.
    fn min(&self) -> Duration {
        self.previous.min(self.last)
    }
}

/// Returns the time without a frame after which a connection with a member is stalled.
fn stall_timeout(context: &MembershipContext<'_>, samples: Option<&RoundTripSamples>) -> Duration {
    let round_trip = samples.map_or(Duration::ZERO, RoundTripSamples::min);
    let timeout = round_trip.saturating_mul(STALL_ROUND_TRIPS);
    let timeout = timeout.min(context.options.handshake_timeout);
    timeout.max(STALL_TIMEOUT)
}

impl PeerConnections {
    /// Sends a `Probe` frame, and starts to wait for its ack.
    pub(in crate::membership) fn send_probe(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        probe: u64,
    ) {
        let open = self.open.get(&link);
        let samples = open.and_then(|open| self.round_trips.get(&open.peer));
        let check = self.checks.entry(link).or_default();
        let deadline = if check.is_stalled {
            context.deadline()
        } else {
            context.now + stall_timeout(context, samples)
        };
        check.deadline.get_or_insert(deadline);
        if check.unacked_probes == 0 {
            check.first_probe_at = Some(context.now);
        }
        check.unacked_probes = check.unacked_probes.saturating_add(1);
        let view = context.swim.view().hash();
        context.send(link, Frame::Probe { probe, view });
    }

    /// Prepares to repeat a job if the connection stalls. Call this before you send its frames.
    pub(in crate::membership) fn watch_job(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        job: &PendingPeerRequest,
    ) {
        let needs_probe = match job {
            PendingPeerRequest::Probe(_) | PendingPeerRequest::VoterProbe(_) => false,
            // Gossip tolerates loss, so one probe is enough for many bodies.
            PendingPeerRequest::Body(_) => !self.checks.contains_key(&link),
            _ => true,
        };
        if needs_probe {
            self.send_probe(context, link, LIVENESS_PROBE);
        }
        let unconfirmed = &mut self.checks.entry(link).or_default().unconfirmed;
        if (unconfirmed.len() < UNCONFIRMED_MAX || job.is_fetch()) && !unconfirmed.contains(job) {
            unconfirmed.push(job.clone());
        }
    }

    /// Records that a connection has delivered a frame.
    pub(in crate::membership) fn record_frame(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        peer: &MemberId,
        frame: &Frame,
    ) {
        if let Some(open) = self.open.get_mut(&link) {
            open.last_frame_at = context.now;
        }
        let Some(check) = self.checks.get_mut(&link) else {
            return;
        };
        let was_stalled = std::mem::take(&mut check.is_stalled);
        check.has_timed_out = false;
        let acks = u32::from(matches!(frame, Frame::ProbeAck { .. }));
        check.unacked_probes = check.unacked_probes.saturating_sub(acks);
        if let Some(sent_at) = check.first_probe_at.take_if(|_| acks > 0) {
            let samples = self.round_trips.entry(peer.clone()).or_default();
            samples.record(context.now.saturating_since(sent_at));
        }
        check.deadline = Some(context.now + stall_timeout(context, self.round_trips.get(peer)));
        if check.unacked_probes == 0 {
            self.checks.remove(&link);
        }
        if was_stalled {
            self.probe_stalled(context, |id| id == peer);
        }
    }

    /// Tests the older connections after a new one with this member has opened.
    pub(in crate::membership) fn check_older_links(
        &mut self,
        context: &mut MembershipContext<'_>,
        peer: &MemberId,
    ) {
        let mut checks = self.checks.iter();
        if checks.any(|(link, check)| check.has_timed_out && self.open[link].peer == *peer) {
            for check in self.checks.values_mut() {
                check.has_timed_out = false;
            }
            self.stall_idle_links(context.now, |_| true);
            self.probe_stalled(context, |_| true);
        } else {
            self.probe_stalled(context, |id| id == peer);
        }
    }

    /// Probes the idle connections with some members that count as stalled only because another one
    /// was. Each of them then recovers or is closed.
    fn probe_stalled(
        &mut self,
        context: &mut MembershipContext<'_>,
        is_probed: impl Fn(&MemberId) -> bool,
    ) {
        let unprobed: Vec<_> = self
            .checks
            .iter()
            .filter(|(link, check)| check.deadline.is_none() && is_probed(&self.open[*link].peer))
            .map(|(link, _)| *link)
            .collect();
        for link in unprobed {
            self.send_probe(context, link, LIVENESS_PROBE);
        }
    }

    /// Handles the connections that have been silent for too long. Returns the jobs to repeat.
    pub(in crate::membership) fn handle_silence(
        &mut self,
        context: &mut MembershipContext<'_>,
    ) -> Vec<(MemberId, PendingPeerRequest)> {
        let now = context.now;
        let mut repeated = Vec::new();
        let is_due = |check: &LivenessCheck| check.deadline.is_some_and(|at| at <= now);
        while let Some((&link, check)) = self.checks.iter_mut().find(|(_, check)| is_due(check)) {
            let peer = self.open[&link].peer.clone();
            if check.is_stalled {
                // The `Bye` precedes the FIN, so the member never takes this for a crash.
                self.remove(link, Some(DisconnectKind::Lost));
                context.admission.close(now, link, None);
                self.probe_stalled(context, |id| *id == peer);
                continue;
            }
            check.is_stalled = true;
            check.has_timed_out = true;
            check.deadline = Some(context.deadline());
            for job in std::mem::take(&mut check.unconfirmed) {
                match job {
                    PendingPeerRequest::Identities => {
                        self.repeat_fetch(link, &peer, FetchableKind::Identities)
                    }
                    PendingPeerRequest::Metadata => {
                        self.repeat_fetch(link, &peer, FetchableKind::Metadata)
                    }
                    job => repeated.push((peer.clone(), job)),
                }
            }
            // A firewall forgets all connections at once. Nothing is sent on the idle ones yet,
            // because the member may be paused.
            self.stall_idle_links(now, |id| *id == peer);
            let is_cut_off = self.member_links(&peer).all(|it| self.is_stalled(it.1));
            if is_cut_off && context.is_live(&peer) {
                self.dial_without_job(context, &peer);
            }
        }
        repeated
    }

    /// Returns whether a connection must get no new work.
    pub(super) fn is_stalled(&self, link: LinkId) -> bool {
        self.checks.get(&link).is_some_and(|check| check.is_stalled)
    }

    /// Gives the contents of a request back to its fetcher. The request stays, because its response
    /// may still arrive.
    fn repeat_fetch(&mut self, link: LinkId, peer: &MemberId, kind: FetchableKind) {
        if let Some(request) = self.request(link, kind) {
            let request = FetchRequest::clone(request);
            self.unfinished.push_back(UnfinishedWork {
                peer: peer.clone(),
                code: RefusalCode::Unreachable,
                lost: None,
                work: vec![ConnectionWork::Fetch(request)],
                jobs: Vec::new(),
            });
        }
    }

    /// Marks the connections with some members as stalled, unless they were used recently.
    fn stall_idle_links(&mut self, now: Timestamp, is_marked: impl Fn(&MemberId) -> bool) {
        for (link, open) in self.open.iter().filter(|(_, open)| is_marked(&open.peer)) {
            if matches!(open.purpose, LinkUsage::Member { last_used } if last_used + STALL_TIMEOUT <= now)
            {
                self.checks.entry(*link).or_insert_with(|| LivenessCheck {
                    is_stalled: true,
                    ..LivenessCheck::default()
                });
            }
        }
    }
}
