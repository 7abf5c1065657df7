//! Tests that connect two sessions to each other in virtual time.

mod buffers;
mod calls;
mod fairness;
mod memory_limits;
mod progress;
mod randomized;
mod streams;

use bytes::{Bytes, BytesMut};

use super::*;
use crate::error::ProtocolViolationError;

/// Roughly how many bytes are buffered per write.
const BURST_LEN: usize = 64 * 1024;
const START: Timestamp = Timestamp::from_secs(100);
const LATER: Timestamp = Timestamp::from_secs(110);

/// A session with its send and receive buffers.
#[derive(Debug)]
struct TestEndpoint {
    session: MessageSession,
    out: SendBuffer,
    buffer: BytesMut,
    /// Roughly how many bytes to buffer per write.
    burst_len: usize,
}

impl TestEndpoint {
    fn new(side: ConnectionSide, options: SessionOptions) -> Self {
        Self {
            session: MessageSession::new(START, side, options),
            out: SendBuffer::default(),
            buffer: BytesMut::new(),
            burst_len: BURST_LEN,
        }
    }

    /// Returns up to `max` outgoing bytes.
    fn transmit(&mut self, now: Timestamp, max: usize) -> Vec<u8> {
        self.session
            .poll_transmit(now, &mut self.out, self.burst_len);
        let mut slices = [std::io::IoSlice::new(&[]); 8];
        let count = self.out.fill(&mut slices);
        let bytes: Vec<u8> = slices[..count]
            .iter()
            .flat_map(|slice| slice.iter())
            .copied()
            .take(max)
            .collect();
        self.out.advance(bytes.len());
        bytes
    }

    fn receive(&mut self, now: Timestamp, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
        self.session.handle_bytes(now, &mut self.buffer);
    }

    fn receive_frame(&mut self, id: u64, frame: &SessionFrame) {
        let mut out = BytesMut::new();
        frame.encode_head(id, &mut out);
        out.extend_from_slice(frame.data().map_or(&[], |data| data));
        self.receive(START, &out);
    }

    fn events(&mut self) -> Vec<SessionEvent> {
        std::iter::from_fn(|| self.session.poll_event()).collect()
    }

    fn violation(&self) -> Option<ProtocolViolationError> {
        match self.session.close_reason()?.cause {
            CloseCause::Violation(violation) => Some(violation),
            _ => None,
        }
    }
}

/// Two sessions joined by a zero-latency connection.
struct SessionPair {
    now: Timestamp,
    dialer: TestEndpoint,
    listener: TestEndpoint,
}

impl SessionPair {
    fn new(options: SessionOptions) -> Self {
        let mut pair = Self {
            now: START,
            dialer: TestEndpoint::new(ConnectionSide::Dialer, options),
            listener: TestEndpoint::new(ConnectionSide::Listener, options),
        };
        pair.deliver();
        pair
    }

    /// Exchanges data until neither side has anything left to send.
    fn deliver(&mut self) {
        loop {
            let to_listener = self.dialer.transmit(self.now, usize::MAX);
            let to_dialer = self.listener.transmit(self.now, usize::MAX);
            if to_listener.is_empty() && to_dialer.is_empty() {
                return;
            }
            for (end, bytes) in [
                (&mut self.listener, to_listener),
                (&mut self.dialer, to_dialer),
            ] {
                if !bytes.is_empty() {
                    end.receive(self.now, &bytes);
                }
            }
        }
    }

    fn advance_time(&mut self, time: Duration) {
        self.now += time;
        self.dialer.session.handle_timeout(self.now);
        self.listener.session.handle_timeout(self.now);
        self.deliver();
    }

    fn request(&mut self, subject: &str, payload: Bytes) -> CallId {
        self.call(NewCall {
            subject,
            message: payload,
            wants_reply: true,
            deadline: LATER,
        })
    }

    /// Sends a one-way message.
    fn send(&mut self, subject: &str, payload: Bytes) -> CallId {
        self.call(NewCall {
            subject,
            message: payload,
            wants_reply: false,
            deadline: LATER,
        })
    }

    fn call(&mut self, call: NewCall<'_>) -> CallId {
        let id = self.dialer.session.call(self.now, call);
        self.deliver();
        id.unwrap()
    }

    /// Returns the call that the listener has just received.
    fn received_call(&mut self) -> CallReceived {
        let events = self.listener.events();
        let [SessionEvent::CallReceived(call)] = &events[..] else {
            panic!("unexpected events: {events:?}");
        };
        call.clone()
    }

    fn respond(&mut self, id: InboundCallId, result: Result<Bytes, RemoteFailure>) {
        self.listener.session.respond(self.now, id, result);
        self.deliver();
    }
}

fn completed(id: CallId, result: Result<Bytes, MessageError>) -> SessionEvent {
    SessionEvent::CallCompleted { id, result }
}
