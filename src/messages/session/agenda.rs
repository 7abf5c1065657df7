//! [`Agenda`]: the work that the parts of a session leave for later, as frames, turns, timers and
//! events.

use std::collections::{BTreeSet, VecDeque};

use super::budget::{Account, Permit, Resource};
use super::event::Event;
use crate::wire::Frame;
use phalanx_time::Timestamp;

/// The sender of the next segment. The senders take turns, so a sender waits for at most one
/// segment of each other sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Request(u64),
    Reply(u64),
    Stream(u64),
}

/// The purpose of a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    Call(u64),
    Opening(u64),
    Served(u64),
}

/// The credit that the peer will get back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Credit {
    pub(super) requests: u32,
    pub(super) replies: u32,
    pub(super) streams: u32,
}

/// The work that is left. `control` cannot grow without limit, because each request and each stream
/// puts only a few frames there. Everything else is a turn.
#[derive(Debug, Default)]
pub(super) struct Agenda {
    pub(super) control: VecDeque<(u64, Frame)>,
    pub(super) turns: VecDeque<Turn>,
    pub(super) timers: BTreeSet<(Timestamp, Timer)>,
    pub(super) events: VecDeque<Event>,
    pub(super) credit: Credit,
    /// The access to the budget of the peer's key, until the connection ends.
    pub(super) account: Option<Account>,
    /// The frames of open streams, if the transport carries each stream separately.
    pub(super) carried: Option<VecDeque<(u64, Frame)>>,
}

impl Agenda {
    pub(super) fn tell(&mut self, id: u64, frame: Frame) {
        self.control.push_back((id, frame));
    }

    /// Returns the permit for a message whose first segment has arrived.
    pub(super) fn admit(
        &mut self,
        resource: Resource,
        id: u64,
        len: u32,
        wire_len: u32,
        segment_len: usize,
    ) -> Permit {
        let Some(account) = &self.account else {
            return Permit::default();
        };
        let mut permit = account.admit(resource, id, len, wire_len, segment_len);
        self.continue_if_granted(id, &mut permit);
        permit
    }

    /// Asks for the rest of an announced message, if that is granted.
    pub(super) fn continue_if_granted(&mut self, id: u64, permit: &mut Permit) {
        if permit.take_continue() {
            self.tell(id, Frame::Continue);
        }
    }

    /// Sends a frame of an open stream.
    pub(super) fn tell_on_stream(&mut self, id: u64, frame: Frame) {
        let frames = self.carried.as_mut().unwrap_or(&mut self.control);
        frames.push_back((id, frame));
    }

    /// Returns whether there are frames for the transport to carry.
    pub(super) fn has_carried(&self) -> bool {
        self.carried
            .as_ref()
            .is_some_and(|frames| !frames.is_empty())
    }

    /// Records that both ends know a stream. The transport can then carry it.
    pub(super) fn carry(&mut self, id: u64) {
        if let Some(carried) = &mut self.carried {
            carried.push_back((id, Frame::Opened));
        }
    }

    /// Returns whether the peer does not know a new stream yet.
    pub(super) fn has_opening(&self) -> bool {
        let mut frames = self.control.iter().map(|(_, frame)| frame);
        frames.any(|frame| matches!(frame, Frame::Open(_)))
    }

    pub(super) fn take_due(&mut self, now: Timestamp) -> Option<Timer> {
        let due = *self.timers.first().filter(|(at, _)| *at <= now)?;
        self.timers.remove(&due);
        Some(due.1)
    }
}
