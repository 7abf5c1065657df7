//! [`Session`]: one connection for messages, as a state machine.
//!
//! | module | owns |
//! |---|---|
//! | `agenda` | the work that the parts leave for later: frames, turns, timers, events |
//! | `calling`, `serving` | calls of this end, and of the peer |
//! | `lines` | calls that wait for room, and the share of each subject |
//! | `streams`, `stream` | all byte streams, and a single one |
//! | `chunks`, `outgoing` | bytes that wait, and bytes on their way out |
//! | `budget` | the memory that all connections of one key may use |
//! | `gauge` | sums of buffered bytes |
//! | `compression` | payloads as they are sent |
//! | `heartbeat` | the test whether the peer still answers |
//! | `draining` | the regular end of a connection |
//! | `incoming` | the way from frames to the parts |
//! | `event`, `options` | the events of a session, and its options |

mod agenda;
mod budget;
mod calling;
mod chunks;
mod compression;
mod draining;
mod event;
mod gauge;
mod heartbeat;
mod incoming;
mod lines;
mod options;
mod outgoing;
mod serving;
mod stream;
mod streams;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub use budget::Budget;
pub use compression::{COMPRESSED_LEN_MIN, Compression, Message, Unreadable};
pub use event::{CallId, Called, Event, ServedId, StreamId};
pub use options::SessionOptions;
pub use outgoing::Outgoing;
pub use stream::{Read, Taken};

use crate::error::{Cause, Delivery, Ending, MessageError, StreamError, Violation};
use crate::wire::{Failure, Frame, SUBJECT_LEN_MAX, Settings};
use agenda::{Agenda, Timer, Turn};
use budget::{Account, Permit};
use calling::{Call, Calling, Phase};
use draining::Draining;
use heartbeat::Heartbeat;
use phalanx_gossip::wire::hello::Side;
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::Timestamp;
use serving::Serving;
use stream::BUFFER_LEN_MIN;
use streams::Streams;

/// The least round trip of a distant peer.
const DISTANT: Duration = Duration::from_millis(1);
/// After this time without calls, the streams may use the whole connection.
const UNCALLED: Duration = Duration::from_millis(100);

/// One end of a connection for messages. See the [package](crate).
#[derive(Debug)]
pub struct Session {
    side: Side,
    options: SessionOptions,
    ours: Settings,
    peer: Option<Settings>,
    agenda: Agenda,
    calling: Calling,
    serving: Serving,
    streams: Streams,
    heartbeat: Heartbeat,
    draining: Draining,
    /// The last time at which there was an open call.
    called_at: Option<Timestamp>,
    ending: Option<Ending>,
    farewell: Option<Code>,
    is_paused: bool,
}

/// A new call.
#[derive(Clone, Debug)]
pub struct NewCall<'a> {
    /// The subject of its handler.
    pub subject: &'a str,
    /// The payload.
    pub message: Message,
    /// True if the caller waits for a reply, and not only until a handler takes the message.
    pub wants_reply: bool,
    /// The time at which the call times out.
    pub deadline: Timestamp,
}

impl Session {
    /// Creates one end of a connection. Both ends have proven who they are.
    #[must_use]
    pub fn new(now: Timestamp, side: Side, options: SessionOptions) -> Self {
        Self::with_budget(now, side, options, None)
    }

    /// Like [`Session::new`]. All sessions with the same `budget` share its memory. Such a session
    /// needs calls of [`Session::poll_budget`].
    #[must_use]
    pub fn with_budget(
        now: Timestamp,
        side: Side,
        options: SessionOptions,
        budget: Option<Arc<Budget>>,
    ) -> Self {
        let mut ours = options.settings();
        let buffers = budget.as_ref().map(|budget| budget.stream_buffers.clone());
        let account = budget.map(Account::new);
        if let Some(account) = &account {
            ours.eager_len = account.eager_len();
            ours.stream_window = ours.stream_window.min(BUFFER_LEN_MIN);
        }
        let first = match side {
            Side::Dialer => 2,
            Side::Listener => 1,
        };
        let mut agenda = Agenda {
            carried: options.are_streams_carried.then(VecDeque::new),
            account,
            ..Agenda::default()
        };
        agenda.tell(0, Frame::Settings(ours));
        Self {
            side,
            options,
            ours,
            peer: None,
            agenda,
            calling: Calling::new(first, ours.replies_window),
            serving: Serving::new(ours.requests_window),
            streams: Streams::new(first, &ours, &options, buffers),
            heartbeat: Heartbeat::new(now, &options),
            draining: Draining::new(now, options.idle_timeout),
            called_at: None,
            ending: None,
            farewell: None,
            is_paused: false,
        }
    }

    /// Handles a frame of an open stream that the transport carries. [`Frame::Window`] has the
    /// number of bytes that the transport has taken from this end.
    pub fn handle_carried(&mut self, now: Timestamp, id: StreamId, frame: Frame) {
        if self.ending.is_none() {
            self.heartbeat.hear(now);
            if let Frame::Window(len) = frame {
                self.streams.handle_taken(id.0, len, &mut self.agenda);
            } else if let Err(violation) = self.streams.handle_frame(id.0, frame, &mut self.agenda)
            {
                self.end(violation.into());
            }
            self.settle(now);
        }
    }

    /// Does the work that is due.
    pub fn handle_timeout(&mut self, now: Timestamp) {
        if self.ending.is_some() {
            return;
        }
        while let Some(timer) = self.agenda.take_due(now) {
            match timer {
                Timer::Call(id) => self.calling.time_out(id, &mut self.agenda),
                Timer::Opening(id) => self.streams.time_out(id, &mut self.agenda),
                Timer::Served(id) => self.serving.time_out(id, &mut self.agenda),
            }
        }
        if self.heartbeat.handle_timeout(now) {
            self.end(Ending {
                code: Code::Unreachable,
                cause: Cause::Lost,
            });
        } else if self.draining.idle_until().is_some_and(|at| at <= now) {
            self.drain(now);
        }
        self.settle(now);
    }

    /// Ends everything, because the connection is lost.
    pub fn handle_closed(&mut self, now: Timestamp) {
        self.end(Ending {
            code: Code::Unreachable,
            cause: Cause::Lost,
        });
        self.settle(now);
    }

    /// Begins a call. [`Event::Answered`] follows.
    ///
    /// # Errors
    ///
    /// [`MessageError`] with [`Delivery::NotSent`].
    pub fn call(&mut self, now: Timestamp, call: NewCall<'_>) -> Result<CallId, MessageError> {
        let subject = self.check_new(call.subject)?;
        self.check_len(call.message.bytes.len().max(call.message.len()))?;
        let call = Call {
            id: 0,
            subject,
            message: call.message,
            wants_reply: call.wants_reply,
            deadline: call.deadline.max(now),
            phase: Phase::Waiting,
            is_abandoned: false,
            reply: None,
            reply_permit: Permit::default(),
            eager: None,
            is_announced: false,
        };
        let id = self.calling.add(call, self.peer.as_ref(), &mut self.agenda);
        self.settle(now);
        Ok(id)
    }

    /// Checks whether a payload of this length may be sent. Before the peer's settings have come,
    /// only this end's limit counts.
    ///
    /// # Errors
    ///
    /// [`MessageError::TooLarge`].
    pub fn check_len(&self, len: usize) -> Result<(), MessageError> {
        let peer = self.peer.map_or(u32::MAX, |peer| peer.message_len_max);
        let max = self.ours.message_len_max.min(peer) as usize;
        if len > max {
            return Err(MessageError::TooLarge { len, max });
        }
        Ok(())
    }

    /// Cancels a call. No event follows, unless the call has already ended and its event waits.
    pub fn cancel(&mut self, now: Timestamp, id: CallId) {
        self.calling.cancel(id.0, &mut self.agenda);
        self.settle(now);
    }

    /// Gives the peer credit for the payload of a call, because a handler has taken it.
    pub fn release(&mut self, now: Timestamp, id: ServedId) {
        self.serving.release(id.0, &mut self.agenda);
        self.settle(now);
    }

    /// Tells the caller of a one-way call that its message will be handled. The payload counts
    /// against the peer's credit until [`Session::release`]. Returns `false` if the caller has
    /// gone. In that case, call [`Session::answer`].
    pub fn accept(&mut self, now: Timestamp, id: ServedId) -> bool {
        let is_accepted = self.serving.accept(id.0, &mut self.agenda);
        self.settle(now);
        is_accepted
    }

    /// Announces a reply that is still being compressed. It counts as waiting until
    /// [`Session::answer`].
    pub fn reserve_reply(&mut self, id: ServedId, len: usize) {
        self.serving.reserve_reply(id.0, len);
        self.report_backlog();
    }

    /// Answers a call of the peer. For a one-way call, `Ok` means that a handler has taken it.
    pub fn answer(&mut self, now: Timestamp, id: ServedId, result: Result<Message, Failure>) {
        if let Some(peer) = &self.peer {
            self.serving.answer(id.0, result, peer, &mut self.agenda);
            self.settle(now);
        }
    }

    /// Opens a stream. [`Event::StreamAnswered`] follows.
    ///
    /// # Errors
    ///
    /// [`MessageError`] with [`Delivery::NotSent`].
    pub fn open_stream(
        &mut self,
        now: Timestamp,
        subject: &str,
        deadline: Timestamp,
    ) -> Result<StreamId, MessageError> {
        let subject = self.check_new(subject)?;
        let deadline = deadline.max(now);
        let id = self.streams.open(subject, deadline, &mut self.agenda);
        self.settle(now);
        Ok(id)
    }

    /// Accepts a stream that the peer opens. Returns `false` if the peer has dropped it.
    pub fn accept_stream(&mut self, id: StreamId) -> bool {
        self.ending.is_none() && self.streams.accept(id.0, &mut self.agenda)
    }

    /// Refuses a stream that the peer opens.
    pub fn reject_stream(&mut self, now: Timestamp, id: StreamId, failure: Failure) {
        self.streams.reject(id.0, failure, &mut self.agenda);
        self.settle(now);
    }

    /// Writes bytes to a stream, all of them or none.
    ///
    /// # Errors
    ///
    /// [`StreamError`], after which nothing can be written.
    pub fn write(&mut self, id: StreamId, bytes: Bytes) -> Result<Taken, StreamError> {
        self.streams.write(id.0, bytes, &mut self.agenda)
    }

    /// Copies bytes to a stream. Returns the number of bytes that it accepted. If this is 0, try
    /// again after [`Event::Writable`].
    ///
    /// # Errors
    ///
    /// [`StreamError`], after which nothing can be written.
    pub fn write_slice(&mut self, id: StreamId, bytes: &[u8]) -> Result<usize, StreamError> {
        self.streams.write_slice(id.0, bytes, &mut self.agenda)
    }

    /// Ends writing to a stream. The bytes that were already written are still sent.
    ///
    /// # Errors
    ///
    /// [`StreamError`] if the stream was reset, or if the other end has stopped reading.
    pub fn finish(&mut self, id: StreamId) -> Result<(), StreamError> {
        self.streams.finish(id.0, &mut self.agenda)
    }

    /// Ends writing to a stream, and drops the bytes that wait. The other end reads `code`.
    pub fn reset(&mut self, id: StreamId, code: u32) {
        self.streams.reset(id.0, code, &mut self.agenda);
    }

    /// Returns the next bytes of a stream.
    ///
    /// # Errors
    ///
    /// [`StreamError`], after which nothing more comes.
    pub fn read(&mut self, id: StreamId) -> Result<Read, StreamError> {
        self.streams.read(id.0, &mut self.agenda)
    }

    /// Ends reading from a stream. The writer at the other end receives `code`.
    pub fn stop(&mut self, id: StreamId, code: u32) {
        self.streams.stop(id.0, code, &mut self.agenda);
    }

    /// Drops a stream. The directions that have not ended are reset and stopped.
    pub fn drop_stream(&mut self, now: Timestamp, id: StreamId) {
        self.streams.drop_handle(id.0, &mut self.agenda);
        self.settle(now);
    }

    /// Begins nothing more at either end. The connection ends when all calls and streams have
    /// ended.
    pub fn drain(&mut self, now: Timestamp) {
        if self.ending.is_none() {
            self.draining.begin();
            let code = Code::ConnectionClosed;
            self.calling.refuse_waiting(code, &mut self.agenda);
            self.streams.refuse_waiting(code, &mut self.agenda);
            self.settle(now);
        }
    }

    /// Closes the connection at once, and tells the peer the code.
    pub fn close(&mut self, now: Timestamp, code: Code) {
        self.end(Ending {
            code,
            cause: Cause::Asked,
        });
        self.settle(now);
    }

    /// Closes the connection, because the peer has broken the protocol in a way that only code
    /// outside the session can detect. An example is a message that cannot be decompressed.
    pub fn close_for(&mut self, now: Timestamp, violation: Violation) {
        self.end(violation.into());
        self.settle(now);
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        let event = self.poll_event_except_calls();
        if event.is_some() || !self.serving.has_called() {
            return event;
        }
        if !self.agenda.account.as_mut().is_none_or(Account::begin_call) {
            return None;
        }
        self.serving.poll_called().map(Event::Called)
    }

    /// Returns the next event that is not [`Event::Called`]. The peer's calls wait.
    pub fn poll_event_except_calls(&mut self) -> Option<Event> {
        self.agenda.events.pop_front()
    }

    /// Returns the next frame of a stream that the transport carries. The first frame of each
    /// stream is [`Frame::Opened`], at both ends. Credit is sent with the other frames of the
    /// session, so the transport passes in all bytes at once.
    pub fn poll_carried(&mut self) -> Option<(StreamId, Frame)> {
        let (id, frame) = self.agenda.carried.as_mut()?.pop_front()?;
        Some((StreamId(id), frame))
    }

    /// Appends bytes to be sent, until about `len_max` wait in `out`.
    pub fn poll_transmit(&mut self, now: Timestamp, out: &mut Outgoing, len_max: usize) {
        self.send_control(now, out, len_max);
        while out.len() < len_max
            && let Some(turn) = self.agenda.turns.pop_front()
        {
            let agenda = &mut self.agenda;
            match turn {
                Turn::Request(id) => self.calling.take_turn(now, id, out, agenda),
                Turn::Reply(id) => self.serving.take_turn(id, out, agenda),
                Turn::Stream(id) => self.streams.take_turn(id, out, len_max, agenda),
            }
        }
        if self.is_drain_due() {
            self.draining.transmit(out);
        }
        self.settle(now);
        if self.is_drained() && self.draining.may_end(self.agenda.carried.is_some(), out) {
            self.end(Ending {
                code: Code::ConnectionClosed,
                cause: Cause::Drained,
            });
            self.send_control(now, out, len_max);
        }
    }

    /// Returns the latest time for the next call of [`Session::handle_timeout`], or `None` after
    /// the connection has ended.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        if self.ending.is_some() {
            return None;
        }
        let deadline = self.agenda.timers.first().map(|(at, _)| *at);
        let others = [deadline, self.draining.idle_until()];
        let first = others.into_iter().flatten().min();
        let beat = self.heartbeat.next_timeout();
        Some(first.map_or(beat, |at| at.min(beat)))
    }

    /// Returns whether [`Session::poll_event`] or [`Session::poll_transmit`] has output.
    #[must_use]
    pub fn has_output(&self) -> bool {
        let is_delayed = self
            .agenda
            .account
            .as_ref()
            .is_some_and(Account::delays_calls);
        let has_event =
            !self.agenda.events.is_empty() || (self.serving.has_called() && !is_delayed);
        let has_words = !self.agenda.control.is_empty()
            || !self.agenda.turns.is_empty()
            || self.streams.has_window()
            || self.agenda.has_carried()
            || self.heartbeat.has_output()
            || self.draining.has_output()
            || self.is_credit_due();
        has_event || self.farewell.is_some() || (self.ending.is_none() && has_words)
    }

    /// Returns how the connection has ended, or `None`.
    #[must_use]
    pub const fn ending(&self) -> Option<Ending> {
        self.ending
    }

    /// Returns whether new calls and streams are possible.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.ending.is_none() && self.draining.is_open()
    }

    /// Returns the peer's settings, or `None` before they have arrived.
    #[must_use]
    pub const fn peer(&self) -> Option<&Settings> {
        self.peer.as_ref()
    }

    /// Returns the options of this end.
    #[must_use]
    pub const fn options(&self) -> &SessionOptions {
        &self.options
    }

    /// Returns the number of open calls, in both directions.
    #[must_use]
    pub fn calls(&self) -> usize {
        self.calling.len() + self.serving.len()
    }

    /// Returns the number of open streams, in both directions.
    #[must_use]
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Returns the last round trip that was measured.
    #[must_use]
    pub const fn rtt(&self) -> Option<Duration> {
        self.heartbeat.rtt()
    }

    /// Returns whether the peer still waits for the answer to a call.
    #[must_use]
    pub fn is_wanted(&self, id: ServedId) -> bool {
        self.serving.is_wanted(id.0)
    }

    /// Returns approximately how much memory the session uses.
    #[cfg(test)]
    fn held(&self) -> usize {
        let agenda = &self.agenda;
        let small = agenda.control.len() + agenda.turns.len() + agenda.timers.len();
        let small = (small + agenda.events.len()) * size_of::<Event>();
        small + self.calling.held() + self.serving.held() + self.streams.held()
    }

    fn check_new(&self, subject: &str) -> Result<Bytes, MessageError> {
        if !self.is_open() {
            let code = self
                .ending
                .map_or(Code::ConnectionClosed, |ending| ending.code);
            let delivery = Delivery::NotSent;
            return Err(MessageError::Closed { code, delivery });
        }
        match subject.len() {
            1..=SUBJECT_LEN_MAX => Ok(Bytes::copy_from_slice(subject.as_bytes())),
            len => Err(MessageError::InvalidSubject { len }),
        }
    }

    /// Begins the calls and streams that the last input has made possible, and records whether the
    /// connection is used.
    fn settle(&mut self, now: Timestamp) {
        if let Some(peer) = &self.peer
            && self.ending.is_none()
        {
            self.calling.begin_waiting(peer, &mut self.agenda);
            self.streams.begin_waiting(&mut self.agenda);
        }
        let has_calls = !self.calling.is_empty() || !self.serving.is_empty();
        if has_calls {
            self.called_at = Some(now);
        }
        let is_used = has_calls || !self.streams.is_empty();
        self.draining.note_use(now, is_used);
        self.report_backlog();
    }

    fn report_backlog(&mut self) {
        if let Some(account) = &mut self.agenda.account {
            account.set_backlog(self.serving.backlog());
        }
    }

    /// Sends the frames that go before all turns. Nothing is added while the socket accepts
    /// nothing. Otherwise, a peer that does not read could make frames pile up here.
    fn send_control(&mut self, now: Timestamp, out: &mut Outgoing, len_max: usize) {
        if let Some(code) = self.farewell.take() {
            out.push_frame(0, &Frame::Farewell(code));
        }
        if self.ending.is_some() {
            return;
        }
        while out.len() < len_max
            && let Some((id, frame)) = self.agenda.control.pop_front()
        {
            if matches!(frame, Frame::Accepted | Frame::Failed(_)) {
                self.serving.told();
            }
            out.push_frame(id, &frame);
        }
        if out.len() >= len_max {
            return;
        }
        self.heartbeat.transmit(now, out);
        self.send_credit(now, out);
    }

    /// Gives credit back when it reaches a quarter of a window, or at once if the longest message
    /// would have to wait for it.
    fn send_credit(&mut self, now: Timestamp, out: &mut Outgoing) {
        if self.is_credit_due() {
            let credit = std::mem::take(&mut self.agenda.credit);
            self.serving.give_back_requests(credit.requests);
            self.calling.give_back_replies(credit.replies);
            self.streams.give_back_places(credit.streams);
            let frame = Frame::Credit {
                requests: credit.requests,
                replies: credit.replies,
                streams: credit.streams,
            };
            out.push_frame(0, &frame);
        }
        let is_distant = self.heartbeat.rtt().is_some_and(|rtt| rtt >= DISTANT);
        let has_calls = self.called_at.is_some_and(|at| now < at + UNCALLED);
        let is_large = is_distant || !has_calls || self.agenda.carried.is_some();
        while let Some((id, more)) = self.streams.poll_window(is_large) {
            out.push_frame(id, &Frame::Window(more));
        }
    }

    fn is_credit_due(&self) -> bool {
        let credit = &self.agenda.credit;
        let is_short = !self.serving.has_room_for(self.ours.message_len_max);
        credit.requests > self.ours.requests_window / 4
            || (is_short && credit.requests > 0)
            || credit.replies > self.ours.replies_window / 4
            || credit.streams > self.ours.streams_max / 4
    }

    /// Returns whether `Drain` may be sent. The calls and streams that have begun are sent first,
    /// because none may begin after it.
    fn is_drain_due(&self) -> bool {
        let is_due = self.draining.has_output() && self.ending.is_none();
        is_due && !self.calling.has_unsent_head() && !self.agenda.has_opening()
    }

    fn is_drained(&self) -> bool {
        let agenda = &self.agenda;
        let is_done = agenda.control.is_empty() && agenda.turns.is_empty() && !agenda.has_carried();
        let has_calls = !self.calling.is_empty() || !self.serving.is_empty();
        self.draining.is_agreed()
            && is_done
            && self.ending.is_none()
            && !has_calls
            && self.streams.are_over()
    }

    fn end(&mut self, ending: Ending) {
        if self.ending.is_some() {
            return;
        }
        self.ending = Some(ending);
        self.agenda.control.clear();
        self.agenda.turns.clear();
        self.agenda.timers.clear();
        self.agenda.account = None;
        self.calling.end(ending.code, &mut self.agenda);
        self.serving.end(&mut self.agenda);
        self.streams.end(ending.code, &mut self.agenda);
        if !matches!(ending.cause, Cause::Lost | Cause::Farewell) {
            self.farewell = Some(ending.code);
        }
    }
}

#[cfg(test)]
mod tests;
