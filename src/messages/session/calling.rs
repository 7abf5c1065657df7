//! [`Calling`]: the requests and messages that this end has begun.
//!
//! ```text
//! waiting ──slot, credit──> sending ──last segment──> sent ──Response, Accepted, Failed──> answered
//!    └──────────────── cancelled or timed out: Cancel, and its place stays taken until the answer ──┘
//! ```
//!
//! A call reserves one of the peer's places, and room for its whole payload, before its first byte
//! is sent. Therefore each call that has begun can be finished. [`Lines`] chooses the next call.
//! Numbers on the wire only rise. Therefore a call that others have overtaken gets another number
//! there. A call counts as not sent until its last segment is sent, because the peer passes only
//! whole messages to handlers.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::agenda::{Agenda, Timer, Turn};
use super::budget::{ANNOUNCED_LEN, Eager, Permit, Resource};
use super::chunks::{Assembly, kept};
use super::compression::Message;
use super::event::{CallId, Event};
use super::gauge::Charge;
use super::lines::{Lines, Room};
use super::outgoing::Outgoing;
use crate::error::{Delivery, MessageError, Violation};
use crate::wire::{
    Failure, Frame, RequestHead, ResponseHead, SEGMENT_LEN_MAX, Settings, WINDOW_LEN_MAX,
};
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::Timestamp;

#[derive(Debug)]
pub(super) struct Calling {
    calls: BTreeMap<u64, Call>,
    lines: Lines,
    next: u64,
    /// The highest number on the wire.
    last: u64,
    /// The numbers on the wire of calls that were overtaken.
    renumbered: BTreeMap<u64, u64>,
    begun: u32,
    window: u32,
    replies_left: u32,
    eager: Eager,
}

#[derive(Debug)]
pub(super) struct Call {
    /// The number of the call at this end.
    pub(super) id: u64,
    pub(super) subject: Bytes,
    pub(super) message: Message,
    pub(super) wants_reply: bool,
    pub(super) deadline: Timestamp,
    pub(super) phase: Phase,
    pub(super) is_abandoned: bool,
    pub(super) reply: Option<(ResponseHead, Assembly)>,
    pub(super) reply_permit: Permit,
    /// The request's part of the bytes that may be sent eagerly.
    pub(super) eager: Option<Charge>,
    /// True while the request waits for `Continue`.
    pub(super) is_announced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Waiting,
    /// The number of sent bytes, or `None` if the head was not sent yet.
    Sending(Option<usize>),
    Sent,
}

impl Calling {
    pub(super) fn new(first: u64, replies_window: u32) -> Self {
        Self {
            calls: BTreeMap::new(),
            lines: Lines::default(),
            next: first,
            last: 0,
            renumbered: BTreeMap::new(),
            begun: 0,
            window: 0,
            replies_left: replies_window,
            eager: Eager::default(),
        }
    }

    pub(super) fn settle(&mut self, peer: &Settings) {
        self.window = peer.requests_window;
        self.eager = Eager::new(peer.eager_len);
    }

    /// Adds a call. It begins at once if the peer has room for it and no other call waits.
    pub(super) fn add(
        &mut self,
        mut call: Call,
        peer: Option<&Settings>,
        agenda: &mut Agenda,
    ) -> CallId {
        let id = self.new_number();
        call.id = id;
        agenda.timers.insert((call.deadline, Timer::Call(id)));
        let len = call.message.len;
        let begins = |room: Room| {
            let has_room = room.places > 0 && len <= room.window;
            has_room && self.lines.is_fair(&call.subject, len, room)
        };
        if self.lines.are_empty() && peer.is_some_and(|peer| begins(self.room(peer))) {
            self.begun += 1;
            self.window -= len;
            self.last = id;
            call.phase = Phase::Sending(None);
            self.lines.begin_at_once(&call.subject, len);
            agenda.turns.push_back(Turn::Request(id));
        } else {
            self.lines.join(id, &call.subject);
        }
        self.calls.insert(id, call);
        CallId(id)
    }

    /// Begins the calls for which the peer has room. A call that is too long for the rest of the
    /// window stops those after it, because it would never get its turn otherwise. A call whose
    /// subject has used up its share does not stop others.
    pub(super) fn begin_waiting(&mut self, peer: &Settings, agenda: &mut Agenda) {
        let mut from = 0;
        while let Some(id) = self.lines.head(from) {
            from = id + 1;
            let call = self.calls.get(&id).expect("what waits is there");
            let len = call.message.len;
            if len > peer.message_len_max {
                let error = MessageError::TooLarge {
                    len: call.message.len(),
                    max: peer.message_len_max as usize,
                };
                self.conclude(id, Err(error), agenda);
                continue;
            }
            let room = self.room(peer);
            if room.places == 0 {
                return;
            }
            if self.lines.is_fair(&call.subject, len, room) {
                if len > self.window {
                    return;
                }
                let call = self.calls.get_mut(&id).expect("just seen");
                call.phase = Phase::Sending(None);
                self.lines.begin(id, &call.subject, len);
                self.begun += 1;
                self.window -= len;
                let number = self.number(id, agenda);
                agenda.turns.push_back(Turn::Request(number));
            }
        }
    }

    /// Adds to the number of bytes of requests that the peer accepts.
    pub(super) fn handle_credit(&mut self, more: u32) -> Result<(), Violation> {
        let window = self.window.checked_add(more);
        self.window = window
            .filter(|window| *window <= WINDOW_LEN_MAX)
            .ok_or(Violation::Credit("requests"))?;
        Ok(())
    }

    /// Sends one segment.
    pub(super) fn take_turn(
        &mut self,
        now: Timestamp,
        id: u64,
        out: &mut Outgoing,
        agenda: &mut Agenda,
    ) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        let Phase::Sending(progress) = call.phase else {
            return;
        };
        if call.is_abandoned {
            return;
        }
        let sent = progress.unwrap_or(0);
        let wire_len = call.message.wire_len();
        call.is_announced =
            progress.is_none() && !self.eager.send(call.message.len, wire_len, &mut call.eager);
        let end = if call.is_announced {
            ANNOUNCED_LEN
        } else {
            wire_len.min(sent + SEGMENT_LEN_MAX)
        };
        let segment = call.message.bytes.slice(sent..end);
        let frame = match progress {
            None => Frame::Request(call.head(now), segment),
            Some(_) => Frame::RequestMore(segment),
        };
        out.push_frame(id, &frame);
        if end == call.message.wire_len() {
            call.phase = Phase::Sent;
            call.message.bytes = Bytes::new();
        } else {
            call.phase = Phase::Sending(Some(end));
            if !call.is_announced {
                agenda.turns.push_back(Turn::Request(id));
            }
        }
    }

    /// Sends the rest of an announced request. The call may already have ended.
    pub(super) fn handle_continue(&mut self, id: u64, agenda: &mut Agenda) {
        if let Some(call) = self.calls.get_mut(&id)
            && std::mem::take(&mut call.is_announced)
        {
            agenda.turns.push_back(Turn::Request(id));
        }
    }

    /// Records that the budget has granted a reply.
    pub(super) fn handle_granted(&mut self, id: u64, agenda: &mut Agenda) {
        if let Some(call) = self.calls.get_mut(&id) {
            call.reply_permit.confirm();
            agenda.continue_if_granted(id, &mut call.reply_permit);
        }
    }

    /// Ends a call because its caller has gone.
    pub(super) fn cancel(&mut self, id: u64, agenda: &mut Agenda) {
        let number = self.renumbered.get(&id).copied();
        self.give_up(number.unwrap_or(id), agenda);
    }

    fn give_up(&mut self, id: u64, agenda: &mut Agenda) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        if call.is_abandoned {
            return;
        }
        agenda.timers.remove(&(call.deadline, Timer::Call(id)));
        match call.phase {
            Phase::Waiting => {
                self.lines.leave(id, &call.subject);
                self.calls.remove(&id);
            }
            Phase::Sending(None) => {
                self.lines.end(&call.subject, call.message.len);
                // The peer may have filled the window with credit in the meantime.
                self.window = self.window.saturating_add(call.message.len);
                self.begun -= 1;
                self.renumbered.remove(&call.id);
                self.calls.remove(&id);
                agenda.turns.retain(|turn| *turn != Turn::Request(id));
            }
            Phase::Sending(Some(_)) | Phase::Sent => {
                call.is_abandoned = true;
                call.message.bytes = Bytes::new();
                agenda.tell(id, Frame::Cancel);
            }
        }
    }

    pub(super) fn time_out(&mut self, id: u64, agenda: &mut Agenda) {
        let Some(call) = self.calls.get(&id) else {
            return;
        };
        let error = MessageError::TimedOut {
            delivery: call.delivery(),
        };
        let known_by = CallId(call.id);
        self.give_up(id, agenda);
        agenda.events.push_back(Event::Answered {
            id: known_by,
            result: Err(error),
        });
    }

    /// Handles the first segment of a reply.
    pub(super) fn handle_response(
        &mut self,
        id: u64,
        head: ResponseHead,
        segment: Bytes,
        len_max: u32,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        if head.len > len_max {
            return Err(Violation::TooLarge {
                len: head.len,
                max: len_max,
            });
        }
        let call = self.calls.get_mut(&id);
        let call = call
            .filter(|call| call.phase == Phase::Sent || call.is_abandoned)
            .filter(|call| call.wants_reply && call.reply.is_none())
            .ok_or(Violation::Unexpected("Response"))?;
        self.replies_left = self
            .replies_left
            .checked_sub(head.len)
            .ok_or(Violation::Credit("replies"))?;
        if segment.len() == head.wire_len as usize {
            self.complete(id, head, kept(segment), agenda);
        } else {
            call.reply_permit = agenda.admit(
                Resource::Replies,
                id,
                head.len,
                head.wire_len,
                segment.len(),
            );
            call.reply = Some((head, Assembly::new(&segment)));
        }
        Ok(())
    }

    /// Handles a further segment of a reply.
    pub(super) fn handle_response_more(
        &mut self,
        id: u64,
        segment: &[u8],
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        const UNEXPECTED: Violation = Violation::Unexpected("ResponseMore");
        let call = self.calls.get_mut(&id).ok_or(UNEXPECTED)?;
        let (head, assembly) = call.reply.as_mut().ok_or(UNEXPECTED)?;
        call.reply_permit.record_data();
        assembly.push(segment);
        let head = *head;
        match assembly.len().cmp(&(head.wire_len as usize)) {
            std::cmp::Ordering::Less => {}
            std::cmp::Ordering::Equal => {
                let bytes = std::mem::take(assembly).finish();
                self.complete(id, head, bytes, agenda);
            }
            std::cmp::Ordering::Greater => return Err(UNEXPECTED),
        }
        Ok(())
    }

    /// Ends a one-way call, because a handler has taken it.
    pub(super) fn handle_accepted(
        &mut self,
        id: u64,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        self.calls
            .get(&id)
            .filter(|call| !call.wants_reply && (call.phase == Phase::Sent || call.is_abandoned))
            .ok_or(Violation::Unexpected("Accepted"))?;
        self.conclude(id, Ok(Message::default()), agenda);
        Ok(())
    }

    /// Ends a call that gets no reply.
    pub(super) fn handle_failed(
        &mut self,
        id: u64,
        failure: Failure,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        const UNEXPECTED: Violation = Violation::Unexpected("Failed");
        let call = self
            .calls
            .get(&id)
            .filter(|call| call.is_begun())
            .filter(|call| call.reply.is_none() || call.is_abandoned)
            .ok_or(UNEXPECTED)?;
        if let Some((head, _)) = &call.reply {
            agenda.credit.replies += head.len;
        }
        let is_abandoned = call.is_abandoned;
        match MessageError::from_failure(failure) {
            Some(error) => self.conclude(id, Err(error), agenda),
            None if is_abandoned => self.conclude(id, Ok(Message::default()), agenda),
            None => return Err(UNEXPECTED),
        }
        Ok(())
    }

    /// Ends the calls that have not begun, because this end no longer begins any.
    pub(super) fn refuse_waiting(&mut self, code: Code, agenda: &mut Agenda) {
        while let Some(id) = self.lines.head(0) {
            let delivery = Delivery::NotSent;
            self.conclude(id, Err(MessageError::Closed { code, delivery }), agenda);
        }
    }

    /// Returns whether a call has begun, but none of its bytes was sent.
    pub(super) fn has_unsent_head(&self) -> bool {
        let mut calls = self.calls.values();
        calls.any(|call| call.phase == Phase::Sending(None))
    }

    /// Ends all calls, because the connection has ended.
    pub(super) fn end(&mut self, code: Code, agenda: &mut Agenda) {
        self.lines = Lines::default();
        self.renumbered.clear();
        for (_, call) in std::mem::take(&mut self.calls) {
            if !call.is_abandoned {
                let delivery = call.delivery();
                agenda.events.push_back(Event::Answered {
                    id: CallId(call.id),
                    result: Err(MessageError::Closed { code, delivery }),
                });
            }
        }
    }

    /// Adds credit for replies that the peer gets back.
    pub(super) fn give_back_replies(&mut self, more: u32) {
        self.replies_left += more;
    }

    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Returns the memory that replies use.
    #[cfg(test)]
    pub(super) fn held(&self) -> usize {
        let replies = self.calls.values().filter_map(|call| call.reply.as_ref());
        replies.map(|(_, assembly)| assembly.held()).sum()
    }

    const fn room(&self, peer: &Settings) -> Room {
        Room {
            places: peer.calls_max - self.begun,
            window: self.window,
            window_max: peer.requests_window,
        }
    }

    fn new_number(&mut self) -> u64 {
        let number = self.next;
        self.next += 2;
        number
    }

    /// Returns the number of a call on the wire.
    fn number(&mut self, id: u64, agenda: &mut Agenda) -> u64 {
        if id > self.last {
            self.last = id;
            return id;
        }
        let number = self.new_number();
        self.last = number;
        let call = self.calls.remove(&id).expect("it begins");
        agenda.timers.remove(&(call.deadline, Timer::Call(id)));
        agenda.timers.insert((call.deadline, Timer::Call(number)));
        self.calls.insert(number, call);
        self.renumbered.insert(id, number);
        number
    }

    fn complete(&mut self, id: u64, head: ResponseHead, bytes: Bytes, agenda: &mut Agenda) {
        agenda.credit.replies += head.len;
        let message = Message {
            encoding: head.encoding,
            len: head.len,
            bytes,
        };
        self.conclude(id, Ok(message), agenda);
    }

    fn conclude(&mut self, id: u64, result: Result<Message, MessageError>, agenda: &mut Agenda) {
        let Some(call) = self.calls.remove(&id) else {
            return;
        };
        if call.phase == Phase::Waiting {
            self.lines.leave(id, &call.subject);
        } else {
            self.lines.end(&call.subject, call.message.len);
            self.renumbered.remove(&call.id);
            self.begun -= 1;
        }
        if call.is_abandoned {
            return;
        }
        agenda.timers.remove(&(call.deadline, Timer::Call(id)));
        agenda.events.push_back(Event::Answered {
            id: CallId(call.id),
            result,
        });
    }
}

impl Call {
    fn head(&self, now: Timestamp) -> RequestHead {
        let remaining = self.deadline.saturating_since(now).as_micros();
        RequestHead {
            subject: self.subject.clone(),
            wants_reply: self.wants_reply,
            remaining_ms: u32::try_from(remaining.div_ceil(1_000)).unwrap_or(u32::MAX),
            encoding: self.message.encoding,
            len: self.message.len,
            wire_len: u32::try_from(self.message.wire_len()).expect("judged when it was added"),
        }
    }

    const fn is_begun(&self) -> bool {
        matches!(self.phase, Phase::Sending(Some(_)) | Phase::Sent)
    }

    fn delivery(&self) -> Delivery {
        match self.phase {
            Phase::Sent => Delivery::Unknown,
            Phase::Waiting | Phase::Sending(_) => Delivery::NotSent,
        }
    }
}
