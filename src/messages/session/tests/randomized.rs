//! Tests sessions with random operations and corrupted input. Failures print the seed needed to
//! reproduce them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rand_pcg::Pcg64;
use rand_pcg::rand_core::{Rng, SeedableRng};

use super::*;
use phalanx_test_support::seeds;

struct TestRng(Pcg64);

impl TestRng {
    fn new(seed: u64) -> Self {
        Self(Pcg64::seed_from_u64(seed))
    }

    fn below(&mut self, end: u64) -> u64 {
        self.0.next_u64() % end
    }

    fn len(&mut self, max: u32) -> usize {
        let max = u64::from(max) + 1;
        // Favour short lengths.
        let len = if self.below(2) == 0 {
            self.below(max)
        } else {
            self.below(max.min(20))
        };
        usize::try_from(len).unwrap()
    }
}

fn options(rng: &mut TestRng) -> SessionOptions {
    let mut upto = |max: u64| u32::try_from(1 + rng.below(max)).unwrap();
    SessionOptions {
        message_len_max: 8 + upto(200_000),
        requests_window: upto(400_000),
        replies_window: upto(400_000),
        calls_max: upto(6),
        streams_max: upto(4),
        stream_window: upto(5_000),
        ..SessionOptions::default()
    }
}

/// Returns the expected byte at offset `at` in a call or stream.
fn byte(of: u64, at: usize) -> u8 {
    (of as usize * 7 + at * 31 % 251) as u8
}

fn bytes(of: u64, from: usize, len: usize) -> Bytes {
    (from..from + len).map(|at| byte(of, at)).collect()
}

/// Builds a call's payload: its number, followed by bytes derived from that number.
fn payload(number: u64, len: usize) -> Bytes {
    let mut payload = number.to_be_bytes().to_vec();
    payload.extend_from_slice(&bytes(number, 0, len));
    payload.into()
}

fn number(received: &CallReceived) -> u64 {
    let (number, _) = received.message.split_first_chunk().unwrap();
    u64::from_be_bytes(*number)
}

/// Tracks one side's calls and streams, and their outcomes.
#[derive(Default)]
struct EndpointModel {
    /// Calls in flight, each with the number that its payload and subject are derived from.
    pending: BTreeMap<CallId, (u64, bool, usize)>,
    /// The numbers of the inbound calls that this side has received, accepted or successfully
    /// answered.
    received: BTreeSet<u64>,
    accepted_numbers: BTreeSet<u64>,
    unsent: BTreeSet<u64>,
    acknowledged: BTreeSet<u64>,
    /// Inbound calls that are waiting for a response.
    unanswered: Vec<CallReceived>,
    accepted: Vec<InboundCallId>,
    streams: BTreeMap<StreamId, StreamModel>,
}

/// One side's view of a stream.
#[derive(Default)]
struct StreamModel {
    is_open: bool,
    sent: usize,
    read: usize,
    is_finished: bool,
    is_broken: bool,
    has_ended: bool,
}

/// One side of a transport with native streams, whose frames are delivered independently of the
/// session's bytes.
#[derive(Default)]
struct FakeQuicTransport {
    /// This side's streams, and whether each is still receiving.
    is_receiving: BTreeMap<StreamId, bool>,
    in_flight: VecDeque<(StreamId, SessionFrame)>,
}

impl FakeQuicTransport {
    /// Drains the session's native frames and returns how many there were.
    fn transmit(&mut self, now: Timestamp, session: &mut MessageSession) -> usize {
        let mut count = 0;
        while let Some((id, frame)) = session.poll_native_frame() {
            count += 1;
            match &frame {
                SessionFrame::Opened => {
                    self.is_receiving.insert(id, true);
                    continue;
                }
                SessionFrame::Data(bytes) => {
                    let flushed = SessionFrame::Window(bytes.len().try_into().unwrap());
                    session.handle_native_frame(now, id, flushed);
                }
                _ => {}
            }
            self.in_flight.push_back((id, frame));
        }
        count
    }

    fn receive(
        &mut self,
        now: Timestamp,
        session: &mut MessageSession,
        id: StreamId,
        frame: SessionFrame,
    ) {
        let is_receiving = self.is_receiving.get_mut(&id).unwrap();
        if *is_receiving {
            *is_receiving &= !matches!(frame, SessionFrame::Fin | SessionFrame::Reset(_));
            session.handle_native_frame(now, id, frame);
        }
    }
}

struct RandomSessionRun {
    rng: TestRng,
    now: Timestamp,
    ends: [TestEndpoint; 2],
    models: [EndpointModel; 2],
    transports: [FakeQuicTransport; 2],
    calls: u64,
    /// Every byte delivered so far.
    transcript: Vec<u8>,
    seed: u64,
    /// Whether streams are never dropped at random, in which case all data must arrive.
    is_lossless: bool,
    /// Whether one side starts a graceful shutdown at some point.
    has_shutdown: bool,
}

impl RandomSessionRun {
    fn new(seed: u64) -> Self {
        Self::with_streams(seed, false)
    }

    fn with_streams(seed: u64, native_streams: bool) -> Self {
        let mut rng = TestRng::new(seed);
        let mut ends = [ConnectionSide::Dialer, ConnectionSide::Listener].map(|side| {
            let options = SessionOptions {
                native_streams,
                ..options(&mut rng)
            };
            TestEndpoint::new(side, options)
        });
        let has_shutdown = rng.below(3) == 0;
        if has_shutdown {
            // Send one frame at a time, so that the test can interrupt between any two.
            ends[0].burst_len = 1;
        }
        Self {
            is_lossless: rng.below(2) == 0,
            has_shutdown,
            rng,
            now: START,
            ends,
            models: Default::default(),
            transports: Default::default(),
            calls: 0,
            transcript: Vec::new(),
            seed,
        }
    }

    fn step(&mut self) {
        let side = usize::try_from(self.rng.below(2)).unwrap();
        match self.rng.below(12) {
            0 => self.call(side),
            1 => self.open(side),
            2 | 3 => self.write(side),
            4 | 5 => self.read(side),
            6 | 7 => self.serve(side),
            8 if !self.is_lossless => self.cancel(side),
            9 => self.pass_time(),
            10 if self.has_shutdown && self.rng.below(20) == 0 => {
                self.ends[side].session.shutdown(self.now);
            }
            _ => {
                let max = self.rng.len(100_000);
                self.deliver(side, max);
            }
        }
        self.handle_events(side);
    }

    fn call(&mut self, side: usize) {
        self.calls += 1;
        let number = self.calls;
        let max = self.ends[side].session.options().message_len_max;
        let len = self.rng.len(max - 8);
        let wants_reply = self.rng.below(3) > 0;
        let call = NewCall {
            subject: ["one", "two", "three"][self.rng.0.next_u64() as usize % 3],
            message: payload(number, len),
            wants_reply,
            deadline: self.now + Duration::from_millis(self.rng.below(4_000)),
        };
        match self.ends[side].session.call(self.now, call) {
            Ok(id) => {
                let call = (number, wants_reply, len);
                self.models[side].pending.insert(id, call);
            }
            Err(MessageError::TooLarge { .. }) => {}
            Err(MessageError::Closed { .. }) if self.has_shutdown => {}
            Err(error) => panic!("seed {}: {error}", self.seed),
        }
    }

    fn open(&mut self, side: usize) {
        let deadline = self.now + Duration::from_secs(60);
        match self.ends[side].session.open_stream(self.now, "s", deadline) {
            Ok(id) => {
                self.models[side].streams.insert(id, StreamModel::default());
            }
            Err(error) => assert!(self.has_shutdown, "seed {}: {error}", self.seed),
        }
    }

    fn some_stream(&mut self, side: usize) -> Option<StreamId> {
        let open: Vec<_> = self.models[side]
            .streams
            .iter()
            .filter(|(_, open)| open.is_open)
            .map(|(id, _)| *id)
            .collect();
        let count = u64::try_from(open.len()).unwrap();
        (count > 0).then(|| open[usize::try_from(self.rng.below(count)).unwrap()])
    }

    fn write(&mut self, side: usize) {
        let Some(id) = self.some_stream(side) else {
            return;
        };
        let len = 1 + self.rng.len(90_000);
        let is_last = self.rng.below(8) == 0;
        let session = &mut self.ends[side].session;
        let open = self.models[side].streams.get_mut(&id).unwrap();
        if open.is_finished || open.is_broken {
            return;
        }
        // Use different data in each direction.
        let of = id.number() * 2 + side as u64;
        match session.write(id, bytes(of, open.sent, len)) {
            Ok(WriteOutcome::Written) => open.sent += len,
            Ok(WriteOutcome::Blocked(_)) => {}
            Err(error) => {
                assert!(!self.is_lossless, "seed {}: {error}", self.seed);
                open.is_broken = true;
            }
        }
        if is_last && !open.is_broken {
            open.is_finished = session.finish(id).is_ok();
        }
    }

    fn read(&mut self, side: usize) {
        if let Some(id) = self.some_stream(side) {
            self.read_from(side, id);
        }
    }

    fn read_from(&mut self, side: usize, id: StreamId) {
        let open = self.models[side].streams.get_mut(&id).unwrap();
        let of = id.number() * 2 + (1 - side) as u64;
        match self.ends[side].session.read(id) {
            Ok(ReadOutcome::Bytes(got)) => {
                assert!(
                    got == bytes(of, open.read, got.len()),
                    "seed {}: stream data should arrive intact",
                    self.seed
                );
                open.read += got.len();
            }
            Ok(ReadOutcome::End) => open.has_ended = true,
            Ok(ReadOutcome::Blocked) => {}
            Err(error) => {
                assert!(!self.is_lossless, "seed {}: {error}", self.seed);
                open.has_ended = true;
            }
        }
    }

    /// Answers, accepts or releases an inbound call.
    fn serve(&mut self, side: usize) {
        let model = &mut self.models[side];
        let session = &mut self.ends[side].session;
        if let Some(id) = model.accepted.pop() {
            session.release(self.now, id);
        } else if !model.unanswered.is_empty() {
            let count = u64::try_from(model.unanswered.len()).unwrap();
            let index = usize::try_from(self.rng.below(count)).unwrap();
            let received = model.unanswered.swap_remove(index);
            let number = number(&received);
            if !received.wants_reply && session.accept(self.now, received.id) {
                model.accepted_numbers.insert(number);
                model.accepted.push(received.id);
            } else if self.rng.below(5) == 0 {
                let failure = RemoteFailure::HandlerFailed("by chance".to_owned());
                session.respond(self.now, received.id, Err(failure));
            } else {
                session.respond(self.now, received.id, Ok(received.message));
            }
        }
    }

    fn cancel(&mut self, side: usize) {
        // Drain events first, since results that are already queued are reported even after
        // cancelling.
        self.handle_events(side);
        if self.rng.below(2) == 0 {
            if let Some((id, _)) = self.models[side].pending.pop_first() {
                self.ends[side].session.cancel(self.now, id);
            }
            return;
        }
        let Some(id) = self.some_stream(side) else {
            return;
        };
        let session = &mut self.ends[side].session;
        match self.rng.below(3) {
            0 => {
                session.reset(id, 1);
                self.models[side].streams.get_mut(&id).unwrap().is_broken = true;
            }
            1 => session.stop(id, 2),
            _ => {
                session.drop_stream(self.now, id);
                self.models[side].streams.remove(&id);
            }
        }
    }

    fn pass_time(&mut self) {
        self.now += Duration::from_millis(self.rng.below(100));
        for end in &mut self.ends {
            end.session.handle_timeout(self.now);
        }
        self.handle_events(0);
        self.handle_events(1);
    }

    fn deliver(&mut self, from: usize, max: usize) -> usize {
        let bytes = self.ends[from].transmit(self.now, max);
        if !bytes.is_empty() {
            self.ends[1 - from].receive(self.now, &bytes);
        }
        self.transcript.extend_from_slice(&bytes);
        bytes.len() + self.deliver_native(from, max / 4)
    }

    /// Delivers up to `max` native stream frames and returns how many moved.
    fn deliver_native(&mut self, from: usize, max: usize) -> usize {
        let to = 1 - from;
        let taken = self.transports[from].transmit(self.now, &mut self.ends[from].session);
        let mut delivered = 0;
        while delivered < max
            && let Some((id, _)) = self.transports[from].in_flight.front()
            && self.transports[to].is_receiving.contains_key(id)
            && let Some((id, frame)) = self.transports[from].in_flight.pop_front()
        {
            self.transports[to].receive(self.now, &mut self.ends[to].session, id, frame);
            delivered += 1;
        }
        taken + delivered
    }

    /// Handles one side's events and checks that it stays within its limits.
    fn handle_events(&mut self, side: usize) {
        let session = &mut self.ends[side].session;
        let model = &mut self.models[side];
        while let Some(event) = session.poll_event() {
            match event {
                SessionEvent::CallCompleted { id, result } => {
                    let call = model.pending.remove(&id);
                    let (number, wants_reply, len) =
                        call.expect("only a pending call should complete");
                    match result {
                        Ok(reply) if wants_reply => {
                            assert_eq!(reply, payload(number, len));
                        }
                        Ok(_) => {
                            model.acknowledged.insert(number);
                        }
                        Err(error) => {
                            if error.delivery() == DeliveryStatus::NotSent {
                                model.unsent.insert(number);
                            }
                        }
                    }
                }
                SessionEvent::CallReceived(received) => {
                    model.received.insert(number(&received));
                    model.unanswered.push(received);
                }
                SessionEvent::IncomingStream { id, .. } => {
                    // The opener may have dropped the stream, and if it was the last one open, the
                    // connection may have closed too.
                    let is_open = session.accept_stream(id);
                    assert!(is_open || session.close_reason().is_some());
                    let open = StreamModel {
                        is_open,
                        ..StreamModel::default()
                    };
                    model.streams.insert(id, open);
                }
                SessionEvent::StreamOpenCompleted { id, result } => {
                    if let Some(open) = model.streams.get_mut(&id) {
                        open.is_open = result.is_ok();
                    }
                }
                SessionEvent::CallCancelled(_)
                | SessionEvent::Readable(_)
                | SessionEvent::Flushed
                | SessionEvent::Resumed
                | SessionEvent::Stalled
                | SessionEvent::Writable(_) => {}
            }
        }
        if let Some(reason) = session.close_reason() {
            let is_right = self.has_shutdown && reason.cause == CloseCause::Shutdown;
            assert!(is_right, "seed {}: unexpected reason {reason:?}", self.seed);
        }
        let ours = session.options().settings();
        let windows = ours.requests_window + ours.replies_window * 2;
        let streams = (ours.streams_max + 4_000) as usize;
        let bound = windows as usize * 2 + streams * 4_096 + (16 << 20);
        let memory = session.memory_len();
        assert!(
            memory <= bound,
            "seed {}: memory limit exceeded: {memory} bytes",
            self.seed
        );
    }

    /// Delivers all data, answers all calls and reads all streams until nothing changes.
    fn run_to_quiescence(&mut self) {
        let mut quiet = 0;
        while quiet < 3 {
            quiet += 1;
            for side in [0, 1] {
                let ids: Vec<_> = self.models[side].streams.keys().copied().collect();
                for id in ids {
                    let open = self.models[side].streams.get_mut(&id).unwrap();
                    if open.is_open && !open.is_finished && !open.is_broken {
                        open.is_finished = self.ends[side].session.finish(id).is_ok();
                        open.is_broken = !open.is_finished;
                    }
                    let before = open.read;
                    if open.is_open {
                        self.read_from(side, id);
                        if self.models[side].streams[&id].read > before {
                            quiet = 0;
                        }
                    }
                }
                while !self.models[side].unanswered.is_empty()
                    || !self.models[side].accepted.is_empty()
                {
                    self.serve(side);
                }
                if self.deliver(side, usize::MAX) > 0 {
                    quiet = 0;
                }
                self.handle_events(0);
                self.handle_events(1);
            }
        }
    }

    fn check(&mut self) {
        let seed = self.seed;
        for side in [0, 1] {
            let near = &self.models[side];
            let far = &self.models[1 - side];
            assert!(
                near.pending.is_empty(),
                "seed {seed}: calls never completed: {:?}",
                near.pending
            );
            let unsent = near.unsent.intersection(&far.received).count();
            assert_eq!(
                unsent, 0,
                "seed {seed}: calls reported as unsent should not arrive"
            );
            assert!(
                near.acknowledged.is_subset(&far.accepted_numbers),
                "seed {seed}: every acknowledged call should have been accepted"
            );
            for (id, open) in &near.streams {
                let Some(other) = far.streams.get(id).filter(|_| self.is_lossless) else {
                    continue;
                };
                assert!(other.has_ended, "seed {seed}: {id:?} should have ended");
                assert_eq!(other.read, open.sent, "seed {seed}: {id:?}");
            }
        }
        for side in [0, 1] {
            for id in std::mem::take(&mut self.models[side].streams).into_keys() {
                self.ends[side].session.drop_stream(self.now, id);
            }
        }
        self.run_to_quiescence();
        for end in &self.ends {
            assert_eq!(end.session.calls(), 0, "seed {seed}");
            assert_eq!(end.session.streams(), 0, "seed {seed}");
            assert!(end.session.shutdown.idle_since.is_some() && !end.session.has_output());
            let is_open = end.session.is_open();
            assert_eq!(is_open, end.session.close_reason().is_none(), "seed {seed}");
        }
    }
}

#[test]
fn random_calls_complete_once_and_streams_arrive_intact() {
    for seed in seeds(0..150) {
        let mut run = RandomSessionRun::new(seed);
        for _ in 0..400 {
            run.step();
        }
        run.run_to_quiescence();
        run.check();
    }
}

#[test]
fn random_native_streams_arrive_intact() {
    for seed in seeds(0..100) {
        let mut run = RandomSessionRun::with_streams(seed, true);
        for _ in 0..400 {
            run.step();
        }
        run.run_to_quiescence();
        run.check();
    }
}

#[test]
fn same_seed_gives_same_session_bytes() {
    let transcript = |seed| {
        let mut run = RandomSessionRun::new(seed);
        for _ in 0..300 {
            run.step();
        }
        run.transcript
    };
    let once = transcript(5);
    let again = transcript(5);
    assert!(!once.is_empty() && once == again);
}

#[test]
fn connection_loss_fails_all_pending_operations() {
    for seed in seeds(0..100) {
        let mut run = RandomSessionRun::new(seed);
        for _ in 0..200 {
            run.step();
        }
        run.handle_events(0);
        run.handle_events(1);
        for (side, end) in run.ends.iter_mut().enumerate() {
            end.session.handle_closed(run.now);
            for event in end.events() {
                if let SessionEvent::CallCompleted { id, result } = event {
                    assert!(run.models[side].pending.remove(&id).is_some());
                    assert!(result.is_err(), "seed {seed}: the call should fail");
                }
            }
            let pending = &run.models[side].pending;
            assert!(
                pending.is_empty(),
                "seed {seed}: calls never completed: {pending:?}"
            );
            for id in run.models[side].streams.keys() {
                while let Ok(ReadOutcome::Bytes(_)) = end.session.read(*id) {}
                assert_ne!(
                    end.session.read(*id),
                    Ok(ReadOutcome::Blocked),
                    "seed {seed}"
                );
                assert!(
                    end.session.write_slice(*id, b"x").is_err(),
                    "seed {seed}: the write should fail"
                );
            }
            assert_eq!(end.session.next_timeout(), None);
        }
    }
}

/// Records the traffic between two sessions, corrupts it and replays it to a third, which must
/// either report a violation or carry on within its limits.
#[test]
fn corrupted_session_bytes_never_panic() {
    let mut violations = 0;
    let seeds = seeds(0..100);
    let runs = seeds.len();
    for seed in seeds {
        let mut run = RandomSessionRun::new(seed);
        let mut transcript = Vec::new();
        for _ in 0..80 {
            let side = usize::try_from(run.rng.below(2)).unwrap();
            let bytes = run.ends[0].transmit(run.now, 50_000);
            if !bytes.is_empty() {
                run.ends[1].receive(run.now, &bytes);
                transcript.extend_from_slice(&bytes);
            }
            match side {
                0 => run.call(0),
                _ => run.open(0),
            }
            run.write(0);
            run.serve(1);
            run.deliver(1, 10_000);
            run.handle_events(0);
            run.handle_events(1);
        }
        let mut victim =
            TestEndpoint::new(ConnectionSide::Listener, *run.ends[1].session.options());
        for _ in 0..1 + run.rng.below(10) {
            let at = run.rng.below(transcript.len() as u64);
            transcript[usize::try_from(at).unwrap()] = run.rng.below(256) as u8;
        }
        for chunk in transcript.chunks(1_000 + run.rng.len(9_000)) {
            victim.receive(START, chunk);
            victim.events();
            victim
                .session
                .poll_transmit(START, &mut victim.out, BURST_LEN);
            assert!(victim.buffer.len() < 80_000 && victim.out.len() < 4 * BURST_LEN);
            assert!(
                victim.session.memory_len() < 32 << 20,
                "seed {seed}: memory should stay under 32 MiB"
            );
        }
        violations += usize::from(victim.violation().is_some());
    }
    // Most corruption lands in a payload, so some runs won't produce a violation.
    assert!(
        runs < 100 || violations > runs / 10,
        "corruption was detected in only {violations} of {runs} runs"
    );
}
