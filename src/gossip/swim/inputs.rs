//! The inputs that higher layers report to [`Swim`]: timers, messages and the results of checks.

use super::extensions::paused_process::PauseEvidence;
use super::index::MemberIndex;
use super::probe::pings::{Ping, PingPurpose};
use super::receive::RecordOutcome;
use super::spread::dissemination::Requester;
use super::{
    Channel, DisconnectKind, FallbackProbeOutcome, GossipBodyError, PortState, RecordVerifier,
    Swim, SwimAction,
};
use crate::member::{Generation, MemberId, MemberRecord, MemberState};
use crate::wire::delivery::Delivery;
use crate::wire::message::{GossipBody, GossipMessage, UpdateIter};
use crate::wire::standing::Standing;
use crate::wire::update::UpdateRef;
use phalanx_common::Timestamp;

// Timers and messages.
impl Swim {
    /// Runs all timers that are due by `now`.
    pub fn handle_timeout(&mut self, now: Timestamp) {
        self.ping_stale_members(now);
        self.send_announcements(now);
        self.advance_leave(now);
        self.advance_suspicions(now);
        while let Some(result) = self.probes(now).advance() {
            self.handle_probe_result(now, result);
        }
        // Gossip before starting the next probe, so that a suspect is the first to hear about the
        // suspicion.
        let has_peers = !self.order.is_empty();
        let gossip_at = self.dissemination.next_timeout(has_peers);
        if gossip_at.is_some_and(|at| at <= now) {
            let fanout = self.context.config.gossip_fanout.get();
            let targets = self.order.sample(&mut self.context.rng, fanout);
            let repeat_at = now + self.prober.late_acks.patience();
            let private_suspects = self.messages().notify_accused(now, repeat_at);
            let next_at = now + self.prober.late_acks.gossip_interval(&self.context.config);
            if self.messages().gossip(&targets, next_at) {
                let delay = self.context.config.effective_probe_interval();
                self.syncs.reschedule_earlier(now + delay);
            }
            for suspect in private_suspects {
                self.probes(now).notify_through_relay(suspect);
            }
        }
        if !self.view.local.has_left() {
            if self.prober.next_at() <= now {
                self.probes(now).start();
                self.repeat_takeovers(now);
            }
            if self.syncs.due() <= now {
                let peer = self.order.sample(&mut self.context.rng, 1).first().copied();
                self.syncs
                    .start_scheduled(now, &mut self.context, &self.view, peer);
            }
        }
        self.finish(now);
    }

    /// Handles a gossip body from `from`, as identified by the datagram header or an authenticated
    /// connection.
    ///
    /// Piggybacked updates are applied before the message so that the reply reflects them. For
    /// example, if a ping tells this node that it is suspected, the ack will already carry the
    /// refutation. The message is processed even if an update is malformed or `verifier` rejects a
    /// record.
    ///
    /// # Errors
    ///
    /// Returns [`GossipBodyError`] if all or part of the body was ignored. These errors aren't
    /// fatal.
    pub fn handle_body(
        &mut self,
        now: Timestamp,
        from: &str,
        from_generation: Generation,
        channel: Channel,
        body: &GossipBody<'_>,
        verifier: &mut dyn RecordVerifier,
    ) -> Result<(), GossipBodyError> {
        let sender = self.find_sender(from, from_generation)?;
        let mut outcome = Ok(());
        let mut updates = body.updates();
        while let Some(update) = self.next_new_update(&mut updates) {
            match update {
                Ok(update) => self.handle_update(now, from, &update, verifier),
                Err(error) => outcome = Err(error),
            }
        }
        if let Some(notice) = body.takeover
            && self.takeovers.receive(sender, notice)
        {
            self.context.push(SwimAction::TakenOver);
        }
        if let Some(message) = body.barrier() {
            let from = self.view.members.member(sender).id().clone();
            self.context.push(SwimAction::Barrier { from, message });
        }
        self.last_heard.record(now, sender);
        self.handle_standing(now, sender, body);
        self.handle_message(now, sender, from_generation, channel, body);
        outcome
    }

    /// Acts on a live member's standing, and passes it on if this node's own could depend on it.
    fn handle_standing(&mut self, now: Timestamp, from: MemberIndex, body: &GossipBody<'_>) {
        let member = self.view.members.member(from);
        if !member.state().is_live() {
            return;
        }
        let standing = body.standing.unwrap_or(Standing::Connected);
        let has_same_members = self.view.has_same_members(body);
        if has_same_members && matches!(standing, Standing::Connected | Standing::Settled) {
            self.view.stale.handle_confirmed_view(now);
        }
        if self.context.standing != Standing::Settled {
            self.context.push(SwimAction::PeerStanding {
                from: member.id().clone(),
                standing,
                has_same_members,
            });
        }
    }

    /// Looks up a body's sender, which must be a known member with the expected generation.
    fn find_sender(&mut self, from: &str, got: Generation) -> Result<MemberIndex, GossipBodyError> {
        let Some(index) = self.view.members.find(from) else {
            self.context.stats.bodies_unknown += 1;
            return Err(GossipBodyError::UnknownSender);
        };
        let expected = self.view.members.version(index).generation;
        if got != expected {
            self.context.stats.bodies_unknown += 1;
            return Err(GossipBodyError::GenerationMismatch { got, expected });
        }
        Ok(index)
    }

    /// Returns the next update in the body, skipping any that this node already knows unless it is
    /// an announcement or an offer.
    ///
    /// If a skipped update is also in this node's queue and the queue is long, receiving the update
    /// counts as one of its transmissions.
    ///
    /// # Errors
    ///
    /// Returns [`GossipBodyError::Malformed`] if an update can't be decoded, which also ends the
    /// iteration.
    fn next_new_update<'a>(
        &mut self,
        updates: &mut UpdateIter<'a>,
    ) -> Option<Result<UpdateRef<'a>, GossipBodyError>> {
        loop {
            let is_long = self.dissemination.queue.is_long();
            let known = match self.view.skip_known_record(updates) {
                Some(_) if !is_long => None,
                Some(index) => Some((index, self.view.members.member(index).record().version())),
                None => {
                    let update = match updates.next()? {
                        Ok(update) => update,
                        Err(error) => {
                            self.context.stats.bodies_malformed += 1;
                            return Some(Err(GossipBodyError::Malformed(error)));
                        }
                    };
                    let index = self.view.members.find(update.member_id());
                    let is_marked =
                        matches!(&update, UpdateRef::Record(it) if it.delivery != Delivery::Gossip);
                    if is_marked || !self.view.is_known(&update, index) {
                        return Some(Ok(update));
                    }
                    index.map(|index| (index, update.version()))
                }
            };
            self.context.stats.updates_received += 1;
            if let Some((index, version)) = known
                && is_long
                && self.view.is_current_version(index, version)
            {
                self.dissemination.queue.discount(index);
            }
        }
    }

    fn handle_update(
        &mut self,
        now: Timestamp,
        from: &str,
        update: &UpdateRef<'_>,
        verifier: &mut dyn RecordVerifier,
    ) {
        let is_new = match update {
            UpdateRef::Accusation(accusation) => self.receive_accusation(now, accusation),
            UpdateRef::Record(record) => {
                let result = self.receive_record(now, from, record, record.version(), verifier);
                matches!(result, Ok(RecordOutcome::Applied))
            }
        };
        self.context.stats.updates_received += 1;
        self.context.stats.updates_new += u64::from(is_new);
    }

    fn handle_message(
        &mut self,
        now: Timestamp,
        from: MemberIndex,
        from_generation: Generation,
        channel: Channel,
        body: &GossipBody<'_>,
    ) {
        self.prober.last_received_at = now;
        let state = self.view.members.version(from).state;
        let is_live = state.is_live();
        let has_other_view =
            matches!(body.message, GossipMessage::Ping { view, .. } if view != self.view.hash());
        let own_generation = self.view.local.member().record().generation;
        let requester = |nonce| Requester {
            member: from,
            generation: from_generation,
            nonce,
            channel,
            wants_standing: body.standing.is_some(),
            has_other_view,
        };
        match body.message {
            GossipMessage::Ping { probe, .. } => {
                let earlier = self.context.action_count();
                self.messages().send_ack(requester(probe));
                // The ack has to go first. If the ping announced a leave, reporting that leave will
                // close the sender's connections.
                if channel == Channel::Connection && !is_live {
                    self.context.postpone(earlier);
                }
            }
            GossipMessage::Ack {
                probe,
                generation,
                view,
                ..
            } if generation == own_generation => {
                self.handle_ack(now, from, probe, view, channel);
            }
            // Tell a dead sender that it's considered dead, so that it can refute. If the message
            // is plain gossip, wait until the next tick. Otherwise, two members that consider each
            // other dead would bounce replies back and forth forever.
            GossipMessage::Gossip if state == MemberState::Dead => {
                self.messages().notify_on_next_tick(from);
            }
            GossipMessage::Nack { .. } | GossipMessage::PingReq { .. } if !is_live => {
                self.messages().send(from, &GossipMessage::Gossip);
            }
            GossipMessage::Nack { probe, generation } if generation == own_generation => {
                self.probes(now).handle_nack(probe, from);
            }
            GossipMessage::PingReq {
                probe,
                target,
                suspected,
            } => {
                if let Some(suspected) = suspected {
                    self.relay_suspicion(now, from, target, suspected);
                }
                self.probes(now).handle_ping_req(requester(probe), target);
            }
            GossipMessage::Ack { .. } | GossipMessage::Gossip | GossipMessage::Nack { .. } => {}
        }
        self.finish(now);
    }
}

// Connections.
impl Swim {
    /// Reports that a member sent a ping or started a sync over an authenticated connection.
    ///
    /// If the member is considered suspect or dead, it is notified immediately so that it can
    /// refute.
    pub fn handle_contact(&mut self, now: Timestamp, from: &str, from_generation: Generation) {
        let Ok(from) = self.find_sender(from, from_generation) else {
            return;
        };
        self.prober.last_received_at = now;
        self.last_heard.record(now, from);
        self.messages().notify_by_frame(from);
        self.finish(now);
    }

    /// Reports that a sync requested by [`SwimAction::StartSync`] failed or couldn't be started.
    pub fn handle_sync_failed(&mut self, with: &MemberId) {
        if let Some(index) = self.view.members.find(with.as_str()) {
            self.syncs.allow_retry(index);
        }
    }

    /// Handles the outcome of a [`SwimAction::FallbackProbe`].
    pub fn handle_fallback(&mut self, now: Timestamp, probe: u64, outcome: FallbackProbeOutcome) {
        let Some(Ping {
            target,
            purpose,
            sent_at,
        }) = self.prober.pings.remove(probe)
        else {
            return;
        };
        if outcome != FallbackProbeOutcome::Failed {
            self.prober.peers.end_relayed_streak(target);
        }
        let awaited_by = match purpose {
            PingPurpose::Fallback { probe } => Some(probe),
            _ => None,
        };
        let awaited_by =
            awaited_by.filter(|probe| self.prober.probes.handle_fallback(*probe, outcome));
        if let FallbackProbeOutcome::Acked { view } = outcome {
            self.prober.last_received_at = now;
            self.last_heard.record_answer(now, target);
            self.probes(now).handle_witness(sent_at);
            self.view.stale.handle_ack(target, sent_at);
            if let Some(probe) = awaited_by {
                self.probes(now).retry_ping(probe, target);
                self.syncs
                    .compare_hash(now, &mut self.context, &self.view, target, view);
            }
        }
        self.finish(now);
    }

    /// Handles the result of [`SwimAction::CheckPort`].
    pub fn handle_port(&mut self, now: Timestamp, check: u64, state: PortState) {
        self.prober.probes.handle_port(check, state);
        if let Some((member, started_at)) = self.prober.ports.finish(check) {
            if let Some(evidence) = PauseEvidence::from_port(state) {
                self.view.suspicions.record_evidence(now, member, evidence);
            }
            if state == PortState::Refused {
                self.last_heard.record_refusal(member);
            }
            if let Some(result) = self.probes(now).handle_port(member, started_at, state) {
                self.handle_probe_result(now, result);
            }
        }
        self.finish(now);
    }

    /// Reports that an authenticated connection to a member ended without a `Bye` frame.
    ///
    /// This triggers a port check and moves the member to the front of the probe order.
    /// `generation` is the peer's generation on that connection. Pass `None` for `end` if you don't
    /// know how the connection ended.
    pub fn handle_link_lost(
        &mut self,
        now: Timestamp,
        member: &str,
        generation: Generation,
        end: Option<DisconnectKind>,
    ) {
        if let Some(index) = self.view.members.find(member) {
            self.order.prioritize(index);
            if let Some(end) = end {
                self.probes(now).record_link_end(index, generation, end);
            }
            self.probes(now).check_port(index);
        }
        self.finish(now);
    }

    /// Reports that a joiner has to wait for its id. If it has also taken over the current holder's
    /// address, the open port there no longer suggests that the holder is paused.
    pub fn handle_successor(&mut self, now: Timestamp, joiner: &MemberRecord) {
        if let Some(index) = self.view.members.find(joiner.id.as_str())
            && self.view.members.member(index).addr() == joiner.addr
        {
            let suspicions = &mut self.view.suspicions;
            suspicions.record_evidence(now, index, PauseEvidence::OtherProcess);
        }
        self.finish(now);
    }
}
