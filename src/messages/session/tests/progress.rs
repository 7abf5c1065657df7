//! Tests that cancelling calls never leaves another call waiting.
//!
//! The clock stands still, so no heartbeat or timeout can get a stuck session moving again.

use std::collections::BTreeMap;

use rand_pcg::Pcg64;
use rand_pcg::rand_core::{Rng, SeedableRng};

use super::*;
use crate::wire::SEGMENT_LEN_MAX;
use phalanx_test_support::seeds;

/// Calls from the dialer to the listener, with windows that only fit two large messages.
struct CancellingRun {
    rng: Pcg64,
    pair: SessionPair,
    /// Zeros for the largest allowed message.
    payload: Bytes,
    /// The calls that have neither completed nor been cancelled, and the reply size that each asks
    /// for.
    pending: BTreeMap<CallId, usize>,
    unanswered: Vec<CallReceived>,
}

impl CancellingRun {
    fn new(seed: u64) -> Self {
        let mut rng = Pcg64::seed_from_u64(seed);
        // Only messages with several segments can be cancelled halfway.
        let message_len_max = [100, 100, 2 * SEGMENT_LEN_MAX][rng.next_u32() as usize % 3];
        let mut pair = SessionPair::new(SessionOptions {
            message_len_max: message_len_max as u32,
            requests_window: 0,
            replies_window: 0,
            calls_max: 4 + rng.next_u32() % 30,
            ..SessionOptions::default()
        });
        // Send one frame at a time, so that a cancellation can arrive between any two.
        pair.dialer.burst_len = 1;
        pair.listener.burst_len = 1;
        Self {
            rng,
            pair,
            payload: vec![0; message_len_max].into(),
            pending: BTreeMap::new(),
            unanswered: Vec::new(),
        }
    }

    fn below(&mut self, end: usize) -> usize {
        self.rng.next_u32() as usize % end
    }

    /// Starts, answers and cancels a few calls, delivering a random amount of data in between.
    fn step(&mut self) {
        for action in [Self::call, Self::respond, Self::cancel] {
            for _ in 0..self.below(8) {
                action(self);
            }
            let to_listener = [0, 1, 20, 20][self.below(4)];
            let to_dialer = [0, 0, 1, 3][self.below(4)];
            self.deliver_frames(to_listener, to_dialer);
        }
    }

    fn deliver_frames(&mut self, to_listener: usize, to_dialer: usize) {
        let now = self.pair.now;
        for _ in 0..to_listener {
            let bytes = self.pair.dialer.transmit(now, usize::MAX);
            self.pair.listener.receive(now, &bytes);
        }
        for _ in 0..to_dialer {
            let bytes = self.pair.listener.transmit(now, usize::MAX);
            self.pair.dialer.receive(now, &bytes);
        }
        self.handle_events();
    }

    /// Starts a call whose subject is the size of the reply that it wants.
    fn call(&mut self) {
        let max = self.payload.len();
        let request_len = [0, 0, 0, 1, 1, 1, max / 2, max][self.below(8)];
        let reply_len = [1, max / 2, max, max][self.below(4)];
        let call = NewCall {
            subject: &reply_len.to_string(),
            message: self.payload.slice(..request_len),
            wants_reply: true,
            deadline: LATER,
        };
        let id = self.pair.dialer.session.call(self.pair.now, call);
        self.pending.insert(id.unwrap(), reply_len);
    }

    fn respond(&mut self) {
        if !self.unanswered.is_empty() {
            let index = self.below(self.unanswered.len());
            let call = self.unanswered.swap_remove(index);
            let reply = self.payload.slice(..call.subject.parse::<usize>().unwrap());
            let listener = &mut self.pair.listener.session;
            listener.respond(self.pair.now, call.id, Ok(reply));
        }
    }

    fn cancel(&mut self) {
        if !self.pending.is_empty() {
            let index = self.below(self.pending.len());
            let id = *self.pending.keys().nth(index).unwrap();
            self.pending.remove(&id);
            self.pair.dialer.session.cancel(self.pair.now, id);
        }
    }

    fn handle_events(&mut self) {
        for event in self.pair.listener.events() {
            if let SessionEvent::CallReceived(call) = event {
                self.unanswered.push(call);
            }
        }
        for event in self.pair.dialer.events() {
            if let SessionEvent::CallCompleted { id, result } = event {
                assert_eq!(self.pending.remove(&id), Some(result.unwrap().len()));
            }
        }
    }

    /// Delivers all data, and returns whether every call that has been answered is now complete.
    fn deliver(&mut self) -> bool {
        self.pair.deliver();
        self.handle_events();
        self.pair.listener.session.calls() == self.unanswered.len()
    }
}

#[test]
fn calls_complete_despite_random_cancellations() {
    // Seed 2 once stranded a reply behind cancelled ones.
    for seed in [2].into_iter().chain(seeds(3..100)) {
        let mut run = CancellingRun::new(seed);
        // Check often, since any later reply could hide a stall by restarting the queue.
        for _ in 0..40 {
            for _ in 0..=run.below(2) {
                run.step();
            }
            loop {
                assert!(run.deliver(), "seed {seed}: a reply is stuck");
                if run.unanswered.is_empty() {
                    break;
                }
                run.respond();
            }
            let calls = (run.pending.len(), run.pair.dialer.session.calls());
            assert_eq!(calls, (0, 0), "seed {seed}: a request is stuck");
        }
    }
}
