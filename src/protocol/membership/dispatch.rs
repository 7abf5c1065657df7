//! The internal steps of [`Membership`]. They pass each action of admission and failure detection
//! to the right part. No part calls `Membership`, so this file shows every path through the parts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::connections::{Content, FailedDial, FailedHandshake, Job, Request, Unfinished, Work};
use super::context::Context;
use super::introductions::{Step, refuses_certificate};
use super::joining::{judge_joiner, judge_listener, judge_member};
use super::{Event, Membership, Output, Over, Parts};
use crate::admission::{AdmissionAction, JoinVerdict, LinkId, Peer};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::{self, FallbackOutcome, Member, PortState, SyncOutcome};
use phalanx_gossip::wire::frame::{Fault, Frame};
use phalanx_gossip::wire::hello::{Purpose, Side};
use phalanx_gossip::wire::refusal::Code;
use phalanx_gossip::wire::update::decode_record;

/// The pause for a joining node if this node only tests joins for `phalanx doctor`.
const NOT_HERE: Duration = Duration::from_secs(1);

impl Membership {
    /// Divides the node into the [`Context`] for one call, and the parts.
    pub(super) fn split(&mut self) -> (Context<'_>, &mut Parts) {
        let context = Context {
            now: self.now,
            options: &self.options,
            secrets: &mut self.secrets,
            rng: &mut self.rng,
            swim: &mut self.swim,
            admission: &mut self.admission,
            outbox: &mut self.outbox,
        };
        (context, &mut self.parts)
    }

    /// Does everything that follows from the last input or command.
    pub(super) fn settle(&mut self) {
        self.notice_lateness();
        loop {
            let (mut context, parts) = self.split();
            parts.return_work(&mut context);
            if parts.local.run(&mut context, parts.metadata.own()) {
                context.admission.set_key_ids(parts.keys.key_ids());
                parts.joining.retry(&mut context);
            }
            let (joining, basis) = parts.for_joining();
            joining.finish(&mut context, basis);
            parts.joining.advance(&mut context, &mut parts.local);
            if let Some(action) = context.admission.poll() {
                self.dispatch_admission(action);
            } else if let Some(action) = context.swim.poll() {
                self.dispatch_swim(action);
            } else {
                let (mut context, parts) = self.split();
                parts.survey.advance(&mut context, &mut parts.connections);
                self.ask_members();
                let (mut context, parts) = self.split();
                // A join may have waited only for a record that has just been accepted.
                let (joining, basis) = parts.for_joining();
                joining.finish(&mut context, basis);
                joining.report_ready(&mut context);
                let is_settled = context.admission.is_settled() && context.swim.is_settled();
                if is_settled && !parts.connections.has_unfinished() {
                    break;
                }
            }
            let (mut context, parts) = self.split();
            parts.local.show_record(&mut context);
        }
    }

    /// Reports to failure detection if the driver has called later than requested. Only the first
    /// call after a wakeup can be late.
    pub(super) fn notice_lateness(&mut self) {
        let now = self.now;
        if let Some(wakeup) = self.wakeup.take_if(|wakeup| wakeup.at < now) {
            let late_by = now.saturating_since(wakeup.at);
            self.swim.handle_late_wake(now, late_by);
        }
    }

    /// Asks members for missing introductions and metadata, and whether they would trust the next
    /// certificate of this node.
    fn ask_members(&mut self) {
        let (mut context, parts) = self.split();
        if !parts.local.is_over() {
            let opinions = parts.survey.take_opinions(context.now);
            match parts.introductions.renew(&mut context, opinions) {
                Step::Ask(chain, members) => {
                    let question = parts.survey.ask_about(&context, chain, &members);
                    for id in members {
                        self.reach(&id, Job::Question(question));
                    }
                }
                Step::Present(certificate) => {
                    self.options.certificate = Some(certificate);
                    let (mut context, parts) = self.split();
                    parts.introductions.set_keys(&mut context);
                    parts.local.renew(&mut context);
                }
                Step::Wait => {}
            }
        }
        let (mut context, parts) = self.split();
        let introductions = &mut parts.introductions;
        introductions.fetch(&mut context, &parts.local, &mut parts.connections);
        while let (mut context, parts) = self.split()
            && let Some(peer) = parts
                .introductions
                .parking
                .next_peer(&mut context, &parts.connections)
        {
            self.reach(&peer, Job::Introductions);
        }
        while let (mut context, parts) = self.split()
            && let Some(peer) = parts.metadata.next_peer(&mut context, &parts.connections)
        {
            self.reach(&peer, Job::Metadata);
        }
    }

    /// Does a job on a connection to a member. If there is no connection, it opens one.
    pub(super) fn reach(&mut self, id: &MemberId, job: Job) {
        let (mut context, parts) = self.split();
        let (context, connections) = (&mut context, &mut parts.connections);
        let Some((link, job)) = connections.reach(context, id, job) else {
            return;
        };
        match job {
            Job::Body(body) => context.send(link, Frame::Body(body)),
            Job::Introductions => parts
                .introductions
                .parking
                .request(context, connections, link),
            Job::Metadata => parts.metadata.request(context, connections, link),
            Job::Probe(probe) => {
                let view = context.swim.view().hash();
                context.send(link, Frame::Probe { probe, view });
            }
            Job::PushPull => parts.keys.start_push_pull(context, connections, link),
            Job::Question(question) => parts.survey.ask(context, connections, link, question),
        }
    }
}

// Actions of admission.
impl Membership {
    fn dispatch_admission(&mut self, action: AdmissionAction) {
        let (mut context, parts) = self.split();
        let (now, context) = (context.now, &mut context);
        match action {
            AdmissionAction::Accept { join, peer, .. } => {
                let (joining, basis) = parts.for_joining();
                joining.accept(context, basis, join, &peer);
            }
            AdmissionAction::Accepted(accepted) => {
                let (joining, basis) = parts.for_joining();
                joining.handle_accepted(context, basis, accepted);
            }
            AdmissionAction::Checked { check, fault } => parts.survey.handle_checked(check, fault),
            AdmissionAction::Close(link) => {
                parts.connections.remove(link, None);
                context.emit(Output::Close(link));
            }
            AdmissionAction::Committed {
                link,
                peer,
                record,
                ring,
                ..
            } => {
                let (joining, basis) = parts.for_joining();
                joining.commit(context, basis, link.id(), &peer, &record, &ring);
            }
            AdmissionAction::DialFailed {
                link,
                id,
                addr,
                code,
            } => parts.handle_dial_failed(context, link, &id, addr, code),
            AdmissionAction::HandOver {
                link,
                peer,
                side,
                first,
            } => parts.hand_over(context, link.id(), peer, side, first),
            AdmissionAction::JoinEnded {
                addr,
                outcome,
                correlation,
            } => {
                let local = &mut parts.local;
                parts
                    .joining
                    .handle_join_ended(context, local, addr, correlation, outcome);
            }
            AdmissionAction::Judged {
                tag,
                outcome,
                fields,
            } => {
                let (local, connections) = (&parts.local, &mut parts.connections);
                parts.introductions.handle_judged(
                    context,
                    local,
                    connections,
                    tag,
                    outcome,
                    fields,
                );
            }
            AdmissionAction::JudgeJoin { join, peer, record } => {
                let verdict = match parts.joining.is_rehearsing() {
                    true => JoinVerdict::Postpone(Code::Busy, NOT_HERE),
                    false => judge_joiner(context, &parts.introductions, &peer, &record),
                };
                context.admission.answer_join(now, join, verdict);
            }
            AdmissionAction::JudgeListener {
                link,
                peer,
                purpose,
            } => parts.judge_listener(context, link, peer, purpose),
            AdmissionAction::JudgeMember {
                link,
                peer,
                purpose,
            } => {
                let verdict = parts.judge_member(context, &peer, purpose);
                context.admission.answer_member(now, link, verdict);
            }
            AdmissionAction::Open { link, addr, .. } => {
                // A member that was never reached may have named the port of a third party for
                // QUIC.
                let to = parts.connections.dials.for_messages(link);
                let over = match to.filter(|id| has_reached(context, id)) {
                    Some(id) => Over::QuicOrTcp(parts.introductions.quic_port(context, id)),
                    None => Over::Tcp,
                };
                context.emit(Output::Open { link, addr, over });
            }
            AdmissionAction::Proven { link, peer, .. } => self.handle_proven(link.id(), &peer),
            AdmissionAction::Refused(refusal) => {
                let refused = FailedHandshake {
                    peer: refusal.peer,
                    code: refusal.code,
                    by_us: refusal.by_us,
                    correlation: refusal.correlation,
                };
                let tell = parts.joining.judge_refusal(context, &refused);
                let connections = &mut parts.connections;
                connections.record_refusal(context, refused, refusal.id, tell);
            }
            AdmissionAction::Send(link, frame) => context.send(link, frame),
            AdmissionAction::Verify { id, introduction } => {
                context.emit(Output::VerifyIntroduction { id, introduction });
            }
        }
    }

    /// Starts to use a connection between members, first for the jobs that have waited for it.
    fn handle_proven(&mut self, link: LinkId, peer: &Peer) {
        let (mut context, parts) = self.split();
        let (now, id) = (context.now, &peer.id);
        note_reached(&mut context, link, peer);
        let connections = &mut parts.connections;
        let jobs = connections.open_member(now, link, id, peer.generation);
        if parts.introductions.certificates(&context).is_member(peer) {
            let keys = &mut parts.keys;
            keys.offer(&mut context, &parts.introductions, link, id, &peer.key_ids);
        }
        for job in jobs {
            self.reach(id, job);
        }
        let (mut context, parts) = self.split();
        let connections = &mut parts.connections;
        if let Some(surplus) = connections.surplus(context.swim) {
            connections.close(&mut context, surplus, None);
        }
        parts.joining.send_view(&mut context, connections, link);
    }
}

// Actions of failure detection.
impl Membership {
    fn dispatch_swim(&mut self, action: swim::Action) {
        use swim::Action;
        let (mut context, parts) = self.split();
        let context = &mut context;
        match action {
            Action::CheckPort { to, check, is_told } => {
                if is_told && parts.connections.is_connected(&to) {
                    context
                        .swim
                        .handle_port(context.now, check, PortState::Open);
                } else if let Some(addr) = parts.connections.dials.address(context, &to) {
                    context.emit(Output::CheckPort { check, addr });
                } else {
                    context
                        .swim
                        .handle_port(context.now, check, PortState::Silent);
                }
            }
            Action::Connect { to } => parts.connections.keep(context, &to),
            Action::Event(event) => parts.handle_event(context, event, false),
            Action::ProcessEnded(event) => parts.handle_event(context, event, true),
            Action::Fallback { to, probe } => self.reach(&to, Job::Probe(probe)),
            Action::Dropped(ref id) | Action::Forgot(ref id) => {
                if matches!(action, Action::Dropped(_)) {
                    parts.joining.forget(id);
                }
                parts.introductions.forget(id);
                parts.connections.dials.forget(id);
                parts.datagrams.forget(id);
                parts.metadata.forget(id);
                parts.stability.forget(context, id);
            }
            Action::LeaveFinished { acks } => parts.local.finish_leave(context, acks),
            Action::NeedsGeneration { above } => {
                // Another process has this node's id in a later generation. The two must not raise
                // their generations in turn, so the one with the lower generation stops.
                if above > parts.local.generation() {
                    parts.local.stop(context, Code::MemberIdInUse, None, None);
                }
            }
            Action::PushPull { with } => self.reach(&with, Job::PushPull),
            Action::Reached(id) => {
                if let Some(member) = context.swim.member(id.as_str()) {
                    parts.joining.handle_found(member.record());
                }
            }
            Action::Send { to, body } => {
                let (introductions, keys) = (&mut parts.introductions, &parts.keys);
                let datagrams = &mut parts.datagrams;
                let unsent = datagrams.send(context, &parts.local, introductions, keys, &to, body);
                if let Some(body) = unsent {
                    parts.connections.validate_address(context, &to);
                    self.reach(&to, Job::Body(body));
                }
            }
            Action::SendFrame { to, body } => self.reach(&to, Job::Body(body)),
        }
    }
}

// Steps that need several parts.
impl Parts {
    /// Gives unfinished work of closed connections, and jobs that got no connection, back to their
    /// parts.
    fn return_work(&mut self, context: &mut Context<'_>) {
        while let Some(unfinished) = self.connections.next_unfinished() {
            let Unfinished {
                peer,
                code,
                lost,
                work,
                jobs,
            } = unfinished;
            for work in work {
                match work {
                    // Admission reports the end of the attempt.
                    Work::Join(_) => {}
                    Work::PushPull(_) => {
                        let outcome = SyncOutcome::Failed;
                        self.connections.record_push_pull(context, &peer, outcome);
                    }
                    Work::Question(question) => {
                        let fault = Fault::new(code, "the connection ended before it answered");
                        self.survey.handle_silence(&peer, question, fault);
                    }
                    Work::Request(Request { content, tags, .. }) => match content {
                        Content::Introductions => self.introductions.parking.retry(context, tags),
                        Content::Metadata => {
                            self.metadata.retry(context, Some(&peer), tags);
                        }
                    },
                    Work::Survey => self.survey.abandon(&peer),
                }
            }
            for job in jobs {
                match job {
                    // Gossip sends it again.
                    Job::Body(_) => {}
                    Job::Introductions => {
                        self.introductions
                            .parking
                            .handle_unreachable(context, &peer);
                    }
                    Job::Metadata => self.metadata.handle_unreachable(context, &peer),
                    Job::Probe(probe) => {
                        // A member that refuses is up, unless another node is known to have its
                        // address.
                        let is_there = matches!(code, Code::Busy | Code::JoinFirst)
                            && !self.connections.dials.is_displaced(&peer);
                        let outcome = match is_there {
                            true => FallbackOutcome::Refused,
                            false => FallbackOutcome::Failed,
                        };
                        context.swim.handle_fallback(context.now, probe, outcome);
                    }
                    Job::PushPull => {
                        let outcome = SyncOutcome::Failed;
                        self.connections.record_push_pull(context, &peer, outcome);
                    }
                    Job::Question(question) => {
                        let fault = Fault::new(code, "it could not be asked");
                        self.survey.handle_silence(&peer, question, fault);
                    }
                }
            }
            if let Some((generation, end)) = lost {
                let member = (peer.as_str(), generation);
                context.swim.handle_link_lost(context.now, member, end);
            }
        }
    }

    /// Gives up the jobs that waited for a dial. If the member does not know this node, joins
    /// through the member's address.
    fn handle_dial_failed(
        &mut self,
        context: &mut Context<'_>,
        link: LinkId,
        id: &MemberId,
        addr: SocketAddr,
        code: Code,
    ) {
        let Some(failed) = self.connections.fail_dial(link, code) else {
            return;
        };
        if refuses_certificate(code) {
            self.introductions.renewal.ask_soon(context.now);
        }
        if failed == FailedDial::Messages {
            context.emit(Output::ConnectFailed { link, code });
        }
        if code == Code::JoinFirst && self.local.is_running() {
            let introductions = &self.introductions;
            self.joining.rejoin(context, introductions, id, addr);
        }
    }

    /// Gives a connection for messages to the driver, unless this node has stopped accepting the
    /// peer since the handshake.
    fn hand_over(
        &mut self,
        context: &mut Context<'_>,
        link: LinkId,
        peer: Peer,
        side: Side,
        first: Option<Frame>,
    ) {
        let is_dialed = self.connections.dials.finish_for_messages(link);
        match self.judge_member(context, &peer, Purpose::Messages) {
            Ok(()) => {
                note_reached(context, link, &peer);
                self.connections.hand_over(context, link, peer, side, first);
            }
            Err(code) => {
                if is_dialed {
                    context.emit(Output::ConnectFailed { link, code });
                }
                context.admission.close(context.now, link, None);
            }
        }
    }

    /// Decides whether to accept a peer that this node has dialled.
    fn judge_listener(
        &mut self,
        context: &mut Context<'_>,
        link: LinkId,
        peer: Peer,
        purpose: Purpose,
    ) {
        let (now, introductions) = (context.now, &self.introductions);
        let connections = &mut self.connections;
        let joining = &mut self.joining;
        if purpose == Purpose::Join
            && !joining.is_wanted(context, connections, introductions, &peer)
        {
            return context.admission.close(now, link, None);
        }
        let verdict = judge_listener(context, introductions, &peer, purpose);
        let held = context.swim.member(peer.id.as_str());
        let is_there = held.is_some_and(|held| held.record().addr == peer.addr);
        if verdict == Err(Code::MemberIdInUse) && is_there {
            connections.dials.displace(peer.id);
        }
        context.admission.answer_listener(now, link, verdict);
    }

    fn judge_member(
        &self,
        context: &Context<'_>,
        peer: &Peer,
        purpose: Purpose,
    ) -> Result<(), Code> {
        judge_member(
            context,
            &self.connections,
            &self.introductions,
            peer,
            purpose,
        )
    }

    /// Updates the parts after a change of a member, and tells the application. `has_ended` is true
    /// if the member is dead and its process is known to have ended.
    fn handle_event(&mut self, context: &mut Context<'_>, event: Event, has_ended: bool) {
        match &event {
            Event::MemberJoined(record) | Event::MemberUpdated(record) => {
                let (id, generation) = (&record.id, record.generation);
                if has_reached(context, id) {
                    self.joining.handle_found(record);
                }
                self.connections
                    .close_former_messages(context, id, generation);
                // Another node may have answered at its address before. Now the member may be there
                // again.
                self.connections.dials.forget(id);
                if matches!(event, Event::MemberJoined(_)) {
                    self.joining.handle_company();
                }
                let is_broadcast = context.options.params.broadcast_updates;
                let source = self.introductions.source();
                self.metadata.follow(context, source, record, is_broadcast);
            }
            Event::MemberRefuted(record) => {
                let is_broadcast = context.options.params.broadcast_disputes;
                let source = self.introductions.source();
                self.metadata.follow(context, source, record, is_broadcast);
            }
            Event::MemberDied { record, .. } | Event::MemberLeft(record) => {
                match event {
                    // This node does not look for a member that it never reached, because the
                    // member may be invented.
                    _ if !has_reached(context, &record.id) => {}
                    Event::MemberLeft(_) => self.joining.handle_found(record),
                    _ => {
                        let introductions = &self.introductions;
                        self.joining.handle_dead(context, introductions, record);
                    }
                }
                self.connections
                    .close_all(context, &record.id, record.generation);
                self.joining.resume_if_alone(context, &self.local);
                self.keys.forget(&record.id);
                self.metadata.unfollow(&record.id);
            }
            _ => {}
        }
        self.stability.handle_event(context, event, has_ended);
    }
}

/// Reports to failure detection that a member is reached, if this node has dialled it at its
/// address.
fn note_reached(context: &mut Context<'_>, link: LinkId, peer: &Peer) {
    let is_there = |held: &&Member| {
        let record = held.record();
        link.is_dialed() && (record.generation, record.addr) == (peer.generation, peer.addr)
    };
    let held = context.swim.member(peer.id.as_str());
    if let Some(held) = held.filter(is_there).filter(|held| !held.is_reached()) {
        let encoded = Arc::clone(held.encoded());
        let record = decode_record(&encoded).expect("it was decoded before");
        context.swim.admit(context.now, &record);
    }
}

fn has_reached(context: &Context<'_>, id: &MemberId) -> bool {
    let held = context.swim.member(id.as_str());
    held.is_some_and(Member::is_reached)
}
