//! [`Streams`]: all byte streams of one connection, from both ends.
//!
//! ```text
//! opener                                 acceptor
//!   |---- Open{subject} ------------------->|   one of the acceptor's places is taken
//!   |<--- Opened, or Rejected --------------|
//!   |<=== Data, as far as Window says ====>|   both ways, independently
//!   |---- Fin, or Reset ------------------->|   this direction is over
//!   |<--- Stop -----------------------------|   "I read no more": answered with Reset, unless all is sent
//! ```
//!
//! Each direction has its own window, so a stream that is not read does not delay others. A place
//! is free again after both directions have ended, and the last bytes were read or dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::agenda::{Agenda, Timer, Turn};
use super::budget::Resource;
use super::event::{Event, StreamId};
use super::gauge::Gauge;
use super::options::SessionOptions;
use super::outgoing::Outgoing;
use super::stream::{Incoming, Opening, Outbound, Read, Stream, Taken};
use crate::error::{Delivery, MessageError, StreamError, Violation};
use crate::wire::{Failure, Frame, Settings, WINDOW_LEN_MAX};
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::Timestamp;

#[derive(Debug)]
pub(super) struct Streams {
    streams: BTreeMap<u64, Stream>,
    waiting: BTreeSet<u64>,
    windows: VecDeque<u64>,
    next: u64,
    /// The last stream that the peer has opened.
    last: u64,
    /// The number of streams that this end may still open.
    places: u32,
    /// The number of streams that the peer may still open.
    places_left: u32,
    /// The window of a stream that is not accepted yet. The peer knows it from the settings.
    announced_window: u32,
    budget: Option<Gauge>,
    window: u32,
    window_max: u32,
    peer_window: u32,
    ended: Option<Code>,
}

impl Streams {
    pub(super) fn new(
        first: u64,
        ours: &Settings,
        options: &SessionOptions,
        budget: Option<Gauge>,
    ) -> Self {
        Self {
            streams: BTreeMap::new(),
            waiting: BTreeSet::new(),
            windows: VecDeque::new(),
            next: first,
            last: 0,
            places: 0,
            places_left: ours.streams_max,
            announced_window: ours.stream_window,
            budget,
            window: options.settings().stream_window,
            window_max: options.stream_window.min(WINDOW_LEN_MAX),
            peer_window: 0,
            ended: None,
        }
    }

    pub(super) fn settle(&mut self, peer: &Settings) {
        self.places = peer.streams_max;
        self.peer_window = peer.stream_window;
    }

    pub(super) fn open(
        &mut self,
        subject: Bytes,
        deadline: Timestamp,
        agenda: &mut Agenda,
    ) -> StreamId {
        let id = self.next;
        self.next += 2;
        agenda.timers.insert((deadline, Timer::Opening(id)));
        let opening = Opening::Waiting { subject, deadline };
        let stream = Stream::new(opening, self.announced_window, self.budget.as_ref());
        self.streams.insert(id, stream);
        self.waiting.insert(id);
        StreamId(id)
    }

    /// Opens the waiting streams for which the peer has places.
    pub(super) fn begin_waiting(&mut self, agenda: &mut Agenda) {
        while self.places > 0
            && let Some(id) = self.waiting.pop_first()
        {
            let Some(stream) = self.streams.get_mut(&id) else {
                continue;
            };
            let Opening::Waiting { subject, deadline } = &mut stream.opening else {
                continue;
            };
            self.places -= 1;
            agenda.tell(id, Frame::Open(std::mem::take(subject)));
            stream.opening = Opening::Asked {
                deadline: *deadline,
            };
            stream.outbound.credit = self.peer_window;
        }
    }

    pub(super) fn handle_credit(&mut self, more: u32) {
        self.places = self.places.saturating_add(more);
    }

    pub(super) fn handle_open(
        &mut self,
        id: u64,
        subject: &Bytes,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        if id <= self.last {
            return Err(Violation::Unexpected("Open"));
        }
        self.places_left = self
            .places_left
            .checked_sub(1)
            .ok_or(Violation::TooMany("streams"))?;
        self.last = id;
        let mut stream = Stream::new(
            Opening::Offered,
            self.announced_window,
            self.budget.as_ref(),
        );
        stream.outbound.credit = self.peer_window;
        stream.pending_subject = Some(String::from_utf8_lossy(subject).into_owned());
        if let Some(account) = &agenda.account {
            stream.permit = account.acquire(Resource::Streams, id, 1);
        }
        let is_granted = stream.permit.is_granted();
        self.streams.insert(id, stream);
        if is_granted {
            self.handle_granted(id, agenda);
        }
        Ok(())
    }

    /// Offers a stream of the peer, because the budget has granted it.
    pub(super) fn handle_granted(&mut self, id: u64, agenda: &mut Agenda) {
        if let Some(stream) = self.streams.get_mut(&id)
            && let Some(subject) = stream.pending_subject.take()
        {
            stream.permit.confirm();
            let id = StreamId(id);
            agenda
                .events
                .push_back(Event::StreamOffered { id, subject });
        }
    }

    pub(super) fn handle_opened(&mut self, id: u64, agenda: &mut Agenda) -> Result<(), Violation> {
        self.answered(id, "Opened", Ok(()), agenda)
    }

    pub(super) fn handle_rejected(
        &mut self,
        id: u64,
        failure: Failure,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        let delivery = Delivery::Unknown;
        let error = MessageError::from_failure(failure);
        let result = Err(error.unwrap_or(MessageError::TimedOut { delivery }));
        self.answered(id, "Rejected", result, agenda)
    }

    /// Handles the peer's answer to a stream that this end opened. This end may have dropped the
    /// stream in the meantime.
    fn answered(
        &mut self,
        id: u64,
        frame: &'static str,
        result: Result<(), MessageError>,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        let stream = self.streams.get_mut(&id);
        let stream = stream.ok_or(Violation::Unexpected(frame))?;
        let Opening::Asked { deadline } = stream.opening else {
            return Err(Violation::Unexpected(frame));
        };
        agenda.timers.remove(&(deadline, Timer::Opening(id)));
        stream.opening = Opening::Open;
        let is_wanted = stream.has_handle;
        if result.is_err() {
            self.streams.remove(&id);
        } else {
            stream.begin(id, self.window, agenda);
        }
        if !is_wanted {
            self.drop_handle(id, agenda);
        }
        if is_wanted {
            let id = StreamId(id);
            agenda
                .events
                .push_back(Event::StreamAnswered { id, result });
        }
        Ok(())
    }

    pub(super) fn accept(&mut self, id: u64, agenda: &mut Agenda) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else {
            return false;
        };
        if !matches!(stream.opening, Opening::Offered) {
            return false;
        }
        stream.opening = Opening::Open;
        agenda.tell(id, Frame::Opened);
        stream.begin(id, self.window, agenda);
        true
    }

    pub(super) fn reject(&mut self, id: u64, failure: Failure, agenda: &mut Agenda) {
        let is_offered = |stream: &Stream| matches!(stream.opening, Opening::Offered);
        if self.streams.get(&id).is_some_and(is_offered) {
            self.streams.remove(&id);
            agenda.tell(id, Frame::Rejected(failure));
            agenda.credit.streams += 1;
        }
    }

    /// Drops a stream that was not accepted in time.
    pub(super) fn time_out(&mut self, id: u64, agenda: &mut Agenda) {
        let Some(stream) = self.streams.get(&id) else {
            return;
        };
        let delivery = match stream.opening {
            Opening::Waiting { .. } => Delivery::NotSent,
            _ => Delivery::Unknown,
        };
        let is_wanted = stream.has_handle;
        self.drop_handle(id, agenda);
        if is_wanted {
            agenda.events.push_back(Event::StreamAnswered {
                id: StreamId(id),
                result: Err(MessageError::TimedOut { delivery }),
            });
        }
    }

    pub(super) fn write(
        &mut self,
        id: u64,
        bytes: Bytes,
        agenda: &mut Agenda,
    ) -> Result<Taken, StreamError> {
        self.write_with(id, agenda, |outbound| outbound.put(bytes))
    }

    pub(super) fn write_slice(
        &mut self,
        id: u64,
        bytes: &[u8],
        agenda: &mut Agenda,
    ) -> Result<usize, StreamError> {
        self.write_with(id, agenda, |outbound| outbound.put_slice(bytes))
    }

    fn write_with<T>(
        &mut self,
        id: u64,
        agenda: &mut Agenda,
        put: impl FnOnce(&mut Outbound) -> Result<T, StreamError>,
    ) -> Result<T, StreamError> {
        let gone = self.gone();
        let stream = self.streams.get_mut(&id).ok_or(gone)?;
        let taken = put(&mut stream.outbound)?;
        Self::queue(id, stream, agenda);
        Ok(taken)
    }

    pub(super) fn finish(&mut self, id: u64, agenda: &mut Agenda) -> Result<(), StreamError> {
        let gone = self.gone();
        let stream = self.streams.get_mut(&id).ok_or(gone)?;
        stream.outbound.finish()?;
        Self::queue(id, stream, agenda);
        self.forget_if_over(id, agenda);
        Ok(())
    }

    pub(super) fn reset(&mut self, id: u64, code: u32, agenda: &mut Agenda) {
        if let Some(stream) = self.streams.get_mut(&id)
            && stream.outbound.give_up(StreamError::Finished)
        {
            if stream.is_told() {
                agenda.tell_on_stream(id, Frame::Reset(code));
            }
            self.forget_if_over(id, agenda);
        }
    }

    pub(super) fn read(&mut self, id: u64, agenda: &mut Agenda) -> Result<Read, StreamError> {
        let ended = self.ended;
        let Some(stream) = self.streams.get_mut(&id) else {
            return Err(self.gone());
        };
        let read = stream.inbound.take(ended)?;
        if stream.inbound.is_window_due() && !stream.is_window_queued {
            stream.is_window_queued = true;
            self.windows.push_back(id);
        }
        self.forget_if_over(id, agenda);
        Ok(read)
    }

    pub(super) fn stop(&mut self, id: u64, code: u32, agenda: &mut Agenda) {
        if let Some(stream) = self.streams.get_mut(&id)
            && stream.inbound.stop()
        {
            if stream.is_told() {
                agenda.tell_on_stream(id, Frame::Stop(code));
            }
            self.forget_if_over(id, agenda);
        }
    }

    /// Drops a stream, because the application has dropped both halves.
    pub(super) fn drop_handle(&mut self, id: u64, agenda: &mut Agenda) {
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        stream.has_handle = false;
        if let Opening::Waiting { deadline, .. } | Opening::Asked { deadline } = stream.opening {
            agenda.timers.remove(&(deadline, Timer::Opening(id)));
        }
        if self.ended.is_some() || matches!(stream.opening, Opening::Waiting { .. }) {
            self.waiting.remove(&id);
            self.streams.remove(&id);
            return;
        }
        if agenda.carried.is_some() && matches!(stream.opening, Opening::Asked { .. }) {
            // The transport carries no bytes of it before the peer has answered.
            return;
        }
        if stream.outbound.is_open() {
            self.reset(id, 0, agenda);
        }
        self.stop(id, 0, agenda);
        self.forget_if_over(id, agenda);
    }

    /// Handles a frame of an open stream. Frames of a stream that has ended here may still be on
    /// their way.
    pub(super) fn handle_frame(
        &mut self,
        id: u64,
        frame: Frame,
        agenda: &mut Agenda,
    ) -> Result<(), Violation> {
        let Some(stream) = self.streams.get_mut(&id) else {
            let is_past = id <= self.last || (id % 2 == self.next % 2 && id < self.next);
            return if is_past {
                Ok(())
            } else {
                Err(Violation::Unexpected("a frame of an unknown stream"))
            };
        };
        match frame {
            Frame::Data(bytes) => {
                stream.permit.record_data();
                if stream.inbound.push(bytes)? {
                    agenda.events.push_back(Event::Readable(StreamId(id)));
                }
            }
            Frame::Fin => stream.end_inbound(id, Incoming::Finished, agenda)?,
            Frame::Reset(code) => stream.end_inbound(id, Incoming::Reset(code), agenda)?,
            Frame::Stop(code) => {
                if stream.outbound.give_up(StreamError::Stopped(code)) {
                    agenda.tell_on_stream(id, Frame::Reset(0));
                }
                agenda.events.push_back(Event::Writable(StreamId(id)));
            }
            Frame::Window(more) => {
                let credit = stream.outbound.credit.checked_add(more);
                stream.outbound.credit = credit
                    .filter(|credit| *credit <= WINDOW_LEN_MAX)
                    .ok_or(Violation::Credit("stream"))?;
                Self::queue(id, stream, agenda);
            }
            _ => return Err(Violation::Unexpected("a frame")),
        }
        self.forget_if_over(id, agenda);
        Ok(())
    }

    /// Records that the transport has taken bytes of a stream that it carries.
    pub(super) fn handle_taken(&mut self, id: u64, len: u32, agenda: &mut Agenda) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.outbound.handle_taken(len);
            Self::queue(id, stream, agenda);
            self.forget_if_over(id, agenda);
        }
    }

    /// Sends one segment, and the end of the stream after the last one.
    pub(super) fn take_turn(
        &mut self,
        id: u64,
        out: &mut Outgoing,
        len_max: usize,
        agenda: &mut Agenda,
    ) {
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        stream.is_queued = false;
        if let Some(bytes) = stream.outbound.next_segment(len_max) {
            out.push_frame(id, &Frame::Data(bytes));
        }
        if stream.outbound.take_fin() {
            out.push_frame(id, &Frame::Fin);
        }
        if stream.outbound.take_writable() {
            agenda.events.push_back(Event::Writable(StreamId(id)));
        }
        Self::queue(id, stream, agenda);
        self.forget_if_over(id, agenda);
    }

    /// Returns whether credit for a stream may be due.
    pub(super) fn has_window(&self) -> bool {
        !self.windows.is_empty()
    }

    /// Returns the next credit for a stream. A window is large if the peer is distant, or if no
    /// calls use the connection. Otherwise it is small, because calls wait behind the bytes of
    /// streams.
    pub(super) fn poll_window(&mut self, is_large: bool) -> Option<(u64, u32)> {
        let window = if is_large {
            self.window_max
        } else {
            self.window
        };
        while let Some(id) = self.windows.pop_front() {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.is_window_queued = false;
                if let Some(more) = stream.inbound.give_back(window) {
                    return Some((id, more));
                }
            }
        }
        None
    }

    pub(super) fn refuse_waiting(&mut self, code: Code, agenda: &mut Agenda) {
        for id in std::mem::take(&mut self.waiting) {
            let is_waiting = |stream: &Stream| matches!(stream.opening, Opening::Waiting { .. });
            if self.streams.get(&id).is_some_and(is_waiting) {
                self.drop_handle(id, agenda);
                let delivery = Delivery::NotSent;
                agenda.events.push_back(Event::StreamAnswered {
                    id: StreamId(id),
                    result: Err(MessageError::Closed { code, delivery }),
                });
            }
        }
    }

    /// Ends all streams, because the connection has ended. Bytes that have arrived can still be
    /// read.
    pub(super) fn end(&mut self, code: Code, agenda: &mut Agenda) {
        self.ended = Some(code);
        self.waiting.clear();
        self.windows.clear();
        self.streams.retain(|id, stream| {
            let id = StreamId(*id);
            let delivery = match stream.opening {
                Opening::Waiting { .. } => Delivery::NotSent,
                _ => Delivery::Unknown,
            };
            stream.outbound.give_up(StreamError::Closed(code));
            match stream.opening {
                Opening::Waiting { .. } | Opening::Asked { .. } => {
                    if stream.has_handle {
                        agenda.events.push_back(Event::StreamAnswered {
                            id,
                            result: Err(MessageError::Closed { code, delivery }),
                        });
                    }
                    false
                }
                Opening::Offered | Opening::Open => {
                    agenda.events.push_back(Event::Readable(id));
                    agenda.events.push_back(Event::Writable(id));
                    stream.has_handle && stream.pending_subject.is_none()
                }
            }
        });
    }

    /// Adds to the number of streams that the peer may open.
    pub(super) fn give_back_places(&mut self, more: u32) {
        self.places_left += more;
    }

    pub(super) fn len(&self) -> usize {
        self.streams.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// Returns whether no stream will send or receive anything more.
    pub(super) fn are_over(&self) -> bool {
        let is_over = |stream: &Stream| stream.outbound.is_over() && stream.inbound.has_ended();
        self.streams.values().all(is_over)
    }

    /// Returns the memory that streams use.
    #[cfg(test)]
    pub(super) fn held(&self) -> usize {
        let bytes: usize = self.streams.values().map(Stream::held).sum();
        bytes + self.windows.len() * 8
    }

    fn gone(&self) -> StreamError {
        self.ended
            .map_or(StreamError::Finished, StreamError::Closed)
    }

    /// Lets a stream send its waiting bytes. They are sent at its next turn, or at once if the
    /// transport carries the stream.
    fn queue(id: u64, stream: &mut Stream, agenda: &mut Agenda) {
        if let Some(carried) = &mut agenda.carried {
            while let Some(bytes) = stream.outbound.next_carried() {
                carried.push_back((id, Frame::Data(bytes)));
            }
            if stream.outbound.take_fin() {
                carried.push_back((id, Frame::Fin));
            }
            if stream.outbound.take_writable() {
                agenda.events.push_back(Event::Writable(StreamId(id)));
            }
        } else if !stream.is_queued && stream.outbound.has_turn() {
            stream.is_queued = true;
            agenda.turns.push_back(Turn::Stream(id));
        }
    }

    /// Removes a stream that has ended in both directions and was dropped by the application.
    fn forget_if_over(&mut self, id: u64, agenda: &mut Agenda) {
        let is_over = |stream: &Stream| {
            let is_settled = matches!(stream.opening, Opening::Open);
            is_settled
                && !stream.has_handle
                && stream.outbound.is_over()
                && stream.outbound.is_flushed()
                && stream.inbound.is_over()
        };
        if self.streams.get(&id).is_some_and(is_over) {
            self.streams.remove(&id);
            if id % 2 != self.next % 2 {
                agenda.credit.streams += 1;
            }
        }
    }
}
