//! Passes each incoming frame to the right part of the session.

use std::task::Waker;

use bytes::{Buf, BytesMut};

use super::Session;
use super::budget::{Account, Resource};
use super::event::Event;
use crate::error::{Cause, Ending, Violation};
use crate::wire::{Frame, HEADER_LEN, Header};
use phalanx_gossip::wire::hello::Side;
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::Timestamp;

impl Session {
    /// Handles the complete frames at the start of `buffer`, and removes them. The rest is the
    /// start of the next frame, of at most [`HEADER_LEN`] +
    /// [`PAYLOAD_LEN_MAX`](crate::wire::PAYLOAD_LEN_MAX) bytes. If the peer breaks the protocol,
    /// the connection ends. See [`Session::ending`]. A session that is
    /// [paused](Session::is_paused) also leaves complete frames.
    pub fn handle_bytes(&mut self, now: Timestamp, buffer: &mut BytesMut) {
        if !buffer.is_empty() || self.heartbeat.is_paused() {
            self.heartbeat.resume(now);
        }
        while self.ending.is_none() {
            self.is_paused = self.must_pause();
            if self.is_paused {
                break;
            }
            match self.next_frame(buffer) {
                Ok(None) => break,
                Ok(Some((id, frame))) => {
                    if let Err(violation) = self.handle_frame(now, id, frame) {
                        self.end(violation.into());
                    }
                }
                Err(violation) => self.end(violation.into()),
            }
        }
        if self.ending.is_some() {
            buffer.clear();
        }
        self.settle(now);
    }

    /// Handles the grants of the budget. `task` is woken when there are more. Call this again after
    /// each [`Event::Called`] was handled.
    pub fn poll_budget(&mut self, task: &Waker) {
        let granted = self
            .agenda
            .account
            .as_mut()
            .map(|account| account.poll_granted(task));
        for (resource, id) in granted.into_iter().flatten() {
            let agenda = &mut self.agenda;
            match resource {
                Resource::Requests => self.serving.handle_granted(id, agenda),
                Resource::Replies => self.calling.handle_granted(id, agenda),
                Resource::Streams => self.streams.handle_granted(id, agenda),
                Resource::Backlog => {
                    if let Some(account) = &mut agenda.account {
                        account.confirm_call();
                    }
                }
            }
        }
        if let Some(account) = &mut self.agenda.account
            && !self.serving.has_called()
        {
            account.release_call();
        }
        self.is_paused = self.is_paused && self.must_pause();
    }

    /// Returns whether the session handles no bytes, because the peer has sent more than the budget
    /// has granted. [`Session::poll_budget`] ends the pause. Then call [`Session::handle_bytes`].
    #[must_use]
    pub const fn is_paused(&self) -> bool {
        self.is_paused
    }

    fn must_pause(&self) -> bool {
        self.agenda
            .account
            .as_ref()
            .is_some_and(Account::must_pause)
    }

    /// Records that bytes of the peer wait, but are not handled yet. The connection is then alive,
    /// although pings get no answer. Call this again at [`Session::next_timeout`].
    pub fn handle_paused(&mut self, now: Timestamp) {
        self.heartbeat.pause(now);
    }

    fn next_frame(&self, buffer: &mut BytesMut) -> Result<Option<(u64, Frame)>, Violation> {
        let Some(header) = Header::decode(buffer)? else {
            return Ok(None);
        };
        if buffer.len() < HEADER_LEN + header.len {
            return Ok(None);
        }
        buffer.advance(HEADER_LEN);
        let payload = buffer.split_to(header.len).freeze();
        Ok(Some((header.id, Frame::decode(header.kind, payload)?)))
    }

    fn handle_frame(&mut self, now: Timestamp, id: u64, frame: Frame) -> Result<(), Violation> {
        self.check_place(id, &frame)?;
        let is_ours = id % 2 != self.peer_parity();
        let agenda = &mut self.agenda;
        match frame {
            Frame::Settings(_)
            | Frame::Ping(_)
            | Frame::Pong(_)
            | Frame::Drain
            | Frame::Farewell(_)
            | Frame::Credit { .. } => self.handle_connection_frame(now, frame),
            Frame::Request(head, segment) => self
                .serving
                .handle_request(now, id, head, segment, &self.ours, agenda),
            Frame::RequestMore(segment) => self.serving.handle_request_more(id, &segment),
            Frame::Cancel => self.serving.handle_cancel(id, agenda),
            Frame::Response(head, segment) => {
                let max = self.ours.message_len_max;
                self.calling.handle_response(id, head, segment, max, agenda)
            }
            Frame::ResponseMore(segment) => self.calling.handle_response_more(id, &segment, agenda),
            Frame::Accepted => self.calling.handle_accepted(id, agenda),
            Frame::Failed(failure) => self.calling.handle_failed(id, failure, agenda),
            Frame::Continue => {
                if is_ours {
                    self.calling.handle_continue(id, agenda);
                } else {
                    self.serving.handle_continue(id, agenda);
                }
                Ok(())
            }
            Frame::Open(subject) => self.streams.handle_open(id, &subject, agenda),
            Frame::Opened => self.streams.handle_opened(id, agenda),
            Frame::Rejected(failure) => self.streams.handle_rejected(id, failure, agenda),
            // Otherwise, the stream could end here and still use memory in the transport.
            Frame::Data(_) | Frame::Fin | Frame::Reset(_) | Frame::Stop(_)
                if agenda.carried.is_some() =>
            {
                Err(Violation::Unexpected("a frame of a carried stream"))
            }
            Frame::Data(_) | Frame::Fin | Frame::Reset(_) | Frame::Stop(_) | Frame::Window(_) => {
                self.streams.handle_frame(id, frame, agenda)
            }
        }
    }

    /// Returns the lowest bit of the ids that the peer chooses.
    const fn peer_parity(&self) -> u64 {
        match self.side {
            Side::Dialer => 1,
            Side::Listener => 0,
        }
    }

    /// Checks whether the peer may send such a frame now, with this id.
    fn check_place(&self, id: u64, frame: &Frame) -> Result<(), Violation> {
        let is_first = self.peer.is_none();
        let may_be_first = matches!(frame, Frame::Settings(_) | Frame::Farewell(_));
        if is_first && !may_be_first || !is_first && matches!(frame, Frame::Settings(_)) {
            return Err(Violation::Unexpected("Settings, or what stands for them"));
        }
        if self.draining.is_peer_done() && matches!(frame, Frame::Request(..) | Frame::Open(_)) {
            return Err(Violation::Unexpected("a call or stream behind Drain"));
        }
        let theirs = self.peer_parity();
        let is_sound = match frame {
            Frame::Settings(_)
            | Frame::Ping(_)
            | Frame::Pong(_)
            | Frame::Drain
            | Frame::Farewell(_)
            | Frame::Credit { .. } => id == 0,
            Frame::Request(..) | Frame::RequestMore(_) | Frame::Cancel | Frame::Open(_) => {
                id != 0 && id % 2 == theirs
            }
            Frame::Response(..)
            | Frame::ResponseMore(_)
            | Frame::Accepted
            | Frame::Failed(_)
            | Frame::Opened
            | Frame::Rejected(_) => id != 0 && id % 2 != theirs,
            Frame::Data(_)
            | Frame::Fin
            | Frame::Reset(_)
            | Frame::Stop(_)
            | Frame::Window(_)
            | Frame::Continue => id != 0,
        };
        is_sound
            .then_some(())
            .ok_or(Violation::Unexpected("a number"))
    }

    fn handle_connection_frame(&mut self, now: Timestamp, frame: Frame) -> Result<(), Violation> {
        match frame {
            Frame::Settings(peer) => {
                self.peer = Some(peer);
                self.calling.settle(&peer);
                self.serving.settle(&peer);
                self.streams.settle(&peer);
                self.agenda.events.push_back(Event::Settled);
            }
            Frame::Ping(number) => self.heartbeat.handle_ping(number),
            Frame::Pong(number) => self.heartbeat.handle_pong(now, number)?,
            Frame::Drain => {
                self.draining.handle_drain()?;
                self.drain(now);
            }
            Frame::Farewell(code) => {
                let is_drained = self.draining.is_peer_done() && code == Code::ConnectionClosed;
                let has_carried = self.agenda.carried.is_some();
                if is_drained && !self.draining.handle_farewell(has_carried) {
                    return Ok(());
                }
                let cause = if is_drained {
                    Cause::Drained
                } else {
                    Cause::Farewell
                };
                self.end(Ending { code, cause });
            }
            Frame::Credit {
                requests,
                replies,
                streams,
            } => {
                self.calling.handle_credit(requests)?;
                self.serving.handle_credit(replies, &mut self.agenda)?;
                self.streams.handle_credit(streams);
            }
            _ => return Err(Violation::Unexpected("a frame")),
        }
        Ok(())
    }
}
