//! [`Serving`]: the calls that the peer has begun.
//!
//! ```text
//! receiving ──last segment──> complete ──event──> offered ──answer──> replying ──last segment──> gone
//!                                                    │ release: its bytes no longer count
//! ```
//!
//! * Each call gets exactly one answer, which is a reply, `Accepted` or `Failed`. The call uses its
//!   place until then. Its payload counts against the peer until a handler has taken it. Therefore
//!   a peer cannot make a session store more than the windows allow.
//! * While a peer does not read its replies, its further calls are not offered to handlers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::agenda::{Agenda, Timer, Turn};
use super::budget::{ANNOUNCED_LEN, Eager, Permit, Resource};
use super::chunks::{Assembly, kept};
use super::compression::Message;
use super::event::{Called, Event, ServedId};
use super::gauge::{Charge, Gauge};
use super::outgoing::Outgoing;
use crate::error::Violation;
use crate::wire::{
    Failure, Frame, RequestHead, ResponseHead, SEGMENT_LEN_MAX, Settings, WINDOW_LEN_MAX,
};
use phalanx_time::Timestamp;

/// The most bytes of waiting replies. Above this, further calls are not offered to handlers.
pub(super) const REPLIES_WAITING_MAX: usize = 8 << 20;

#[derive(Debug)]
pub(super) struct Serving {
    calls: BTreeMap<u64, Served>,
    complete: BTreeSet<u64>,
    replies: BTreeSet<u64>,
    last: u64,
    /// The number of places that the peer uses.
    unanswered: u32,
    /// The number of bytes of requests that the peer may still send.
    requests_left: u32,
    /// The number of bytes of replies that this end may still send.
    window: u32,
    /// The number of bytes of replies that wait to be sent.
    backlog: usize,
    /// The bytes of replies that are being compressed.
    reserved: Gauge,
    eager: Eager,
}

#[derive(Debug)]
struct Served {
    head: RequestHead,
    deadline: Timestamp,
    stage: Stage,
    /// The number of bytes that still count against the peer.
    charged: u32,
    permit: Permit,
    /// The reply's part of `reserved` while it is being compressed, and later of `eager`.
    reply_charge: Option<Charge>,
    /// True while the reply waits for `Continue`.
    is_announced: bool,
    /// The reason why the caller has gone, if it has. The peer is told after the handler has ended.
    gone: Option<Failure>,
}

#[derive(Debug)]
enum Stage {
    Receiving(Assembly),
    Complete(Bytes),
    Offered,
    /// A one-way call that a handler's queue has taken. Its bytes still count against the peer.
    Accepted,
    ReplyWaiting(Message),
    Replying {
        message: Message,
        sent: Option<usize>,
    },
}

impl Serving {
    pub(super) fn new(requests_window: u32) -> Self {
        Self {
            calls: BTreeMap::new(),
            complete: BTreeSet::new(),
            replies: BTreeSet::new(),
            last: 0,
            unanswered: 0,
            requests_left: requests_window,
            window: 0,
            backlog: 0,
            reserved: Gauge::default(),
            eager: Eager::default(),
        }
    }

    pub(super) fn settle(&mut self, peer: &Settings) {
        self.window = peer.replies_window;
        self.eager = Eager::new(peer.eager_len);
    }

    /// Handles the first segment of a request. `ours` are the settings that the peer has received.
    pub(super) fn handle_request(
        &mut self,
        now: Timestamp,
        id: u64,
        head: RequestHead,
        segment: Bytes,
        ours: &Settings,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        if id <= self.last {
            return Err(Violation::Unexpected("Request"));
        }
        if head.len > ours.message_len_max {
            return Err(Violation::TooLarge {
                len: head.len,
                max: ours.message_len_max,
            });
        }
        if self.unanswered >= ours.calls_max {
            return Err(Violation::TooMany("calls"));
        }
        self.requests_left = self
            .requests_left
            .checked_sub(head.len)
            .ok_or(Violation::Credit("requests"))?;
        self.last = id;
        self.unanswered += 1;
        let deadline = now + std::time::Duration::from_millis(head.remaining_ms.into());
        agenda.timers.insert((deadline, Timer::Served(id)));
        let permit = agenda.admit(
            Resource::Requests,
            id,
            head.len,
            head.wire_len,
            segment.len(),
        );
        let stage = if segment.len() == head.wire_len as usize {
            if permit.is_granted() {
                self.complete.insert(id);
            }
            Stage::Complete(kept(segment))
        } else {
            Stage::Receiving(Assembly::new(&segment))
        };
        let head = RequestHead {
            subject: Bytes::copy_from_slice(&head.subject),
            ..head
        };
        let call = Served {
            deadline,
            stage,
            charged: head.len,
            permit,
            reply_charge: None,
            is_announced: false,
            gone: None,
            head,
        };
        self.calls.insert(id, call);
        Ok(())
    }

    /// Handles a further segment of a request. The request may already have ended.
    pub(super) fn handle_request_more(&mut self, id: u64, segment: &[u8]) -> Result<(), Violation> {
        const UNEXPECTED: Violation = Violation::Unexpected("RequestMore");
        if id > self.last {
            return Err(UNEXPECTED);
        }
        let Some(call) = self.calls.get_mut(&id) else {
            return Ok(());
        };
        let Stage::Receiving(assembly) = &mut call.stage else {
            return Err(UNEXPECTED);
        };
        call.permit.record_data();
        assembly.push(segment);
        match assembly.len().cmp(&(call.head.wire_len as usize)) {
            std::cmp::Ordering::Less => {}
            std::cmp::Ordering::Equal => {
                call.stage = Stage::Complete(std::mem::take(assembly).finish());
                if call.permit.is_granted() {
                    self.complete.insert(id);
                }
            }
            std::cmp::Ordering::Greater => return Err(UNEXPECTED),
        }
        Ok(())
    }

    /// Records that the budget has granted a request.
    pub(super) fn handle_granted(&mut self, id: u64, agenda: &mut Agenda) {
        if let Some(call) = self.calls.get_mut(&id) {
            call.permit.confirm();
            agenda.continue_if_granted(id, &mut call.permit);
            if matches!(call.stage, Stage::Complete(_)) {
                self.complete.insert(id);
            }
        }
    }

    /// Sends the rest of an announced reply. The call may already have ended.
    pub(super) fn handle_continue(&mut self, id: u64, agenda: &mut Agenda) {
        if let Some(call) = self.calls.get_mut(&id)
            && std::mem::take(&mut call.is_announced)
        {
            agenda.turns.push_back(Turn::Reply(id));
        }
    }

    /// Ends a call because its caller has gone.
    pub(super) fn handle_cancel(&mut self, id: u64, agenda: &mut Agenda) -> Result<(), Violation> {
        if id > self.last {
            return Err(Violation::Unexpected("Cancel"));
        }
        self.abandon(id, Failure::Cancelled, agenda);
        Ok(())
    }

    pub(super) fn time_out(&mut self, id: u64, agenda: &mut Agenda) {
        self.abandon(id, Failure::TimedOut, agenda);
    }

    /// Returns whether a call waits to be handled.
    pub(super) fn has_called(&self) -> bool {
        self.backlog() <= REPLIES_WAITING_MAX && !self.complete.is_empty()
    }

    /// Returns the next call to handle, unless too many replies wait.
    pub(super) fn poll_called(&mut self) -> Option<Called> {
        if self.backlog() > REPLIES_WAITING_MAX {
            return None;
        }
        while let Some(id) = self.complete.pop_first() {
            let Some(call) = self.calls.get_mut(&id) else {
                continue;
            };
            if let Stage::Complete(bytes) = &mut call.stage {
                let bytes = std::mem::take(bytes);
                call.stage = Stage::Offered;
                return Some(call.called(id, bytes));
            }
        }
        None
    }

    /// Gives credit for the payload of a call, because a handler has taken it.
    pub(super) fn release(&mut self, id: u64, agenda: &mut Agenda) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        agenda.credit.requests += std::mem::take(&mut call.charged);
        if matches!(call.stage, Stage::Accepted) {
            self.calls.remove(&id);
        }
    }

    /// Records that a handler's queue has taken a one-way call. Returns `false` if the caller has
    /// gone.
    pub(super) fn accept(&mut self, id: u64, agenda: &mut Agenda) -> bool {
        let Some(call) = self.calls.get_mut(&id) else {
            return false;
        };
        if call.head.wants_reply || call.gone.is_some() || !matches!(call.stage, Stage::Offered) {
            return false;
        }
        agenda.timers.remove(&(call.deadline, Timer::Served(id)));
        agenda.tell(id, Frame::Accepted);
        call.stage = Stage::Accepted;
        call.permit.release_eager();
        if call.charged == 0 {
            self.calls.remove(&id);
        }
        true
    }

    /// Frees a place after an `Accepted` or `Failed` was sent. If this happened earlier, a peer
    /// that reads nothing could make any number of them wait here.
    pub(super) fn told(&mut self) {
        self.unanswered -= 1;
    }

    /// Answers a call that was offered, and releases its payload.
    pub(super) fn answer(
        &mut self,
        id: u64,
        result: Result<Message, Failure>,
        peer: &Settings,
        agenda: &mut Agenda,
    ) {
        self.release(id, agenda);
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        if !matches!(call.stage, Stage::Offered) {
            return;
        }
        agenda.timers.remove(&(call.deadline, Timer::Served(id)));
        call.reply_charge = None;
        let result = call.gone.take().map_or(result, Err);
        match result {
            Ok(_) if !call.head.wants_reply => {
                self.accept(id, agenda);
            }
            Ok(message) if message.len > peer.message_len_max => {
                let failure = Failure::ReplyTooLarge {
                    len: message.len,
                    max: peer.message_len_max,
                };
                self.fail(id, failure, agenda);
            }
            Ok(message) => {
                self.backlog += message.wire_len();
                call.stage = Stage::ReplyWaiting(message);
                self.replies.insert(id);
                self.begin_replies(agenda);
            }
            Err(failure) => self.fail(id, failure, agenda),
        }
    }

    /// Adds to the number of bytes of replies that the peer accepts.
    pub(super) fn handle_credit(
        &mut self,
        more: u32,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        let window = self.window.checked_add(more);
        self.window = window
            .filter(|window| *window <= WINDOW_LEN_MAX)
            .ok_or(Violation::Credit("replies"))?;
        self.begin_replies(agenda);
        Ok(())
    }

    /// Sends one segment.
    pub(super) fn take_turn(&mut self, id: u64, out: &mut Outgoing, agenda: &mut Agenda) {
        let Some(Served {
            stage: Stage::Replying { message, sent },
            reply_charge,
            is_announced,
            ..
        }) = self.calls.get_mut(&id)
        else {
            return;
        };
        let start = sent.unwrap_or(0);
        let wire_len = message.wire_len();
        // The peer passes a reply of one segment on at once, so that needs no grant.
        *is_announced = sent.is_none()
            && wire_len > SEGMENT_LEN_MAX
            && !self.eager.send(message.len, wire_len, reply_charge);
        let end = if *is_announced {
            ANNOUNCED_LEN
        } else {
            wire_len.min(start + SEGMENT_LEN_MAX)
        };
        let segment = message.bytes.slice(start..end);
        let frame = match sent {
            None => Frame::Response(
                ResponseHead {
                    encoding: message.encoding,
                    len: message.len,
                    wire_len: u32::try_from(message.wire_len()).expect("judged in `answer`"),
                },
                segment,
            ),
            Some(_) => Frame::ResponseMore(segment),
        };
        out.push_frame(id, &frame);
        self.backlog -= end - start;
        if end == message.wire_len() {
            self.calls.remove(&id);
            self.unanswered -= 1;
        } else {
            *sent = Some(end);
            if !*is_announced {
                agenda.turns.push_back(Turn::Reply(id));
            }
        }
    }

    /// Ends all calls, because the connection has ended.
    pub(super) fn end(&mut self, agenda: &mut Agenda) {
        for (id, call) in std::mem::take(&mut self.calls) {
            if matches!(call.stage, Stage::Offered) && call.gone.is_none() {
                agenda.events.push_back(Event::CallerGone(ServedId(id)));
            }
        }
        self.complete.clear();
        self.replies.clear();
        self.backlog = 0;
    }

    /// Adds to the number of bytes of requests that the peer may send.
    pub(super) fn give_back_requests(&mut self, more: u32) {
        self.requests_left += more;
    }

    /// Returns whether the peer may send a request of this length.
    pub(super) const fn has_room_for(&self, len: u32) -> bool {
        self.requests_left >= len
    }

    /// Returns whether the caller still waits, or a handler's queue has taken the call.
    pub(super) fn is_wanted(&self, id: u64) -> bool {
        self.calls.get(&id).is_some_and(|call| call.gone.is_none())
    }

    /// Returns the number of bytes of replies that wait to be sent.
    pub(super) fn backlog(&self) -> usize {
        self.backlog + self.reserved.get()
    }

    /// Counts a reply as waiting, until the call is answered.
    pub(super) fn reserve_reply(&mut self, id: u64, len: usize) {
        if let Some(call) = self.calls.get_mut(&id) {
            call.reply_charge = Some(self.reserved.charge(len));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Returns the memory that requests and replies use.
    #[cfg(test)]
    pub(super) fn held(&self) -> usize {
        let held = |call: &Served| match &call.stage {
            Stage::Receiving(assembly) => assembly.held(),
            Stage::Complete(bytes) => bytes.len(),
            Stage::Offered | Stage::Accepted => 0,
            Stage::ReplyWaiting(message) | Stage::Replying { message, .. } => message.wire_len(),
        };
        let entries = self.calls.len() + self.complete.len() + self.replies.len();
        let bytes: usize = self.calls.values().map(held).sum();
        bytes + entries * size_of::<Served>()
    }

    fn abandon(&mut self, id: u64, failure: Failure, agenda: &mut Agenda) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        match &call.stage {
            Stage::Receiving(_) | Stage::Complete(_) => self.fail(id, failure, agenda),
            Stage::Offered => {
                agenda.timers.remove(&(call.deadline, Timer::Served(id)));
                if call.gone.is_none() {
                    call.gone = Some(failure);
                    agenda.events.push_back(Event::CallerGone(ServedId(id)));
                }
            }
            Stage::ReplyWaiting(message) => {
                self.backlog -= message.wire_len();
                self.fail(id, failure, agenda);
            }
            Stage::Replying { message, sent } => {
                // The bytes that were already sent count until the caller gives them back. The rest
                // is not sent.
                self.backlog -= message.wire_len() - sent.unwrap_or(0);
                if sent.is_none() {
                    // The peer may have filled the window with credit in the meantime.
                    self.window = self.window.saturating_add(message.len);
                }
                self.fail(id, failure, agenda);
            }
            Stage::Accepted => {}
        }
    }

    fn fail(&mut self, id: u64, failure: Failure, agenda: &mut Agenda) {
        let Some(call) = self.calls.remove(&id) else {
            return;
        };
        agenda.timers.remove(&(call.deadline, Timer::Served(id)));
        agenda.credit.requests += call.charged;
        agenda.tell(id, Frame::Failed(failure));
        self.complete.remove(&id);
        self.replies.remove(&id);
    }

    fn begin_replies(&mut self, agenda: &mut Agenda) {
        while let Some(id) = self.replies.first().copied() {
            if let Some(call) = self.calls.get_mut(&id)
                && let Stage::ReplyWaiting(message) = &mut call.stage
            {
                if message.len > self.window {
                    return;
                }
                self.window -= message.len;
                call.stage = Stage::Replying {
                    message: std::mem::take(message),
                    sent: None,
                };
                agenda.turns.push_back(Turn::Reply(id));
            }
            self.replies.remove(&id);
        }
    }
}

impl Served {
    fn called(&self, id: u64, bytes: Bytes) -> Called {
        Called {
            id: ServedId(id),
            subject: String::from_utf8_lossy(&self.head.subject).into_owned(),
            wants_reply: self.head.wants_reply,
            deadline: self.deadline,
            message: Message {
                encoding: self.head.encoding,
                len: self.head.len,
                bytes,
            },
        }
    }
}
