//! [`Heartbeat`]: finds out whether the peer still answers.
//!
//! An end that has received nothing for an interval sends a ping. If nothing comes until the
//! timeout, the peer counts as lost. All received bytes count, so a busy connection sends no pings.

use std::time::Duration;

use super::options::SessionOptions;
use super::outgoing::Outgoing;
use crate::error::Violation;
use crate::wire::Frame;
use phalanx_time::Timestamp;

#[derive(Debug)]
pub(super) struct Heartbeat {
    interval: Duration,
    timeout: Duration,
    heard: Timestamp,
    is_ping_due: bool,
    /// The time of the ping that has no answer yet.
    pinged: Option<Timestamp>,
    /// The number of the peer's last ping, if it has no answer yet. Earlier ones need none.
    pong: Option<u64>,
    rtt: Option<Duration>,
    is_paused: bool,
    is_keepalive_due: bool,
}

impl Heartbeat {
    /// Sends a first ping at once, to measure the round trip.
    pub(super) fn new(now: Timestamp, options: &SessionOptions) -> Self {
        Self {
            interval: options.heartbeat_interval,
            timeout: options.heartbeat_timeout,
            heard: now,
            is_ping_due: true,
            pinged: None,
            pong: None,
            rtt: None,
            is_paused: false,
            is_keepalive_due: false,
        }
    }

    /// Records that bytes have arrived.
    pub(super) fn hear(&mut self, now: Timestamp) {
        // Carried streams go on during a pause. They must not delay the keepalive.
        if !self.is_paused {
            self.heard = now;
        }
    }

    /// Records that the waiting bytes are handled.
    pub(super) fn resume(&mut self, now: Timestamp) {
        self.is_paused = false;
        self.heard = now;
    }

    /// Records that bytes wait unhandled. A ping may be among them, so the peer gets a keepalive in
    /// each interval.
    pub(super) fn pause(&mut self, now: Timestamp) {
        self.is_paused = true;
        if now >= self.heard + self.interval.min(self.timeout) {
            self.heard = now;
            self.is_keepalive_due = true;
        }
    }

    pub(super) const fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Prepares a ping if one is due. Returns whether the peer has sent nothing for too long.
    pub(super) fn handle_timeout(&mut self, now: Timestamp) -> bool {
        if now >= self.heard + self.timeout {
            return true;
        }
        if now >= self.heard + self.interval && self.pinged.is_none() {
            self.is_ping_due = true;
        }
        false
    }

    pub(super) fn handle_ping(&mut self, number: u64) {
        self.pong = Some(number);
    }

    pub(super) fn handle_pong(&mut self, now: Timestamp, number: u64) -> Result<(), Violation> {
        let sent = self.pinged.take();
        let sent = sent.filter(|sent| sent.as_micros() == number);
        let sent = sent.ok_or(Violation::Unexpected("Pong"))?;
        self.rtt = Some(now.saturating_since(sent));
        Ok(())
    }

    /// Sends the ping and the pong that are due.
    pub(super) fn transmit(&mut self, now: Timestamp, out: &mut Outgoing) {
        if std::mem::take(&mut self.is_ping_due) {
            self.pinged = Some(now);
            out.push_frame(0, &Frame::Ping(now.as_micros()));
        }
        if std::mem::take(&mut self.is_keepalive_due) {
            // Only one ping may be unanswered. Empty credit needs no answer.
            let frame = Frame::Credit {
                requests: 0,
                replies: 0,
                streams: 0,
            };
            out.push_frame(0, &frame);
        }
        if let Some(number) = self.pong.take() {
            out.push_frame(0, &Frame::Pong(number));
        }
    }

    pub(super) const fn has_output(&self) -> bool {
        self.is_ping_due || self.is_keepalive_due || self.pong.is_some()
    }

    pub(super) fn next_timeout(&self) -> Timestamp {
        let has_asked = !self.is_paused && (self.pinged.is_some() || self.is_ping_due);
        let silence = match has_asked {
            false => self.interval.min(self.timeout),
            true => self.timeout,
        };
        self.heard + silence
    }

    /// Returns the last round trip that was measured.
    pub(super) const fn rtt(&self) -> Option<Duration> {
        self.rtt
    }
}
