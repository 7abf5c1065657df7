//! [`Driver`]: the only loop around a [`Membership`]. It waits, passes on exactly one input, and
//! carries out all outputs.
//!
//! ```text
//!   datagram ─┐
//! link event ─┤                                       ┌─> datagrams, frames
//!    outcome ─┼─> one input ──> Membership ──> drain ─┼─> work: dial, resolve, sign, verify ──> outcome
//!    command ─┤                                       └─> events
//!   deadline ─┘
//! ```
//!
//! Separate tasks do all slow work, and report an [`Outcome`]. The loop itself never waits for
//! another node.
//!
//! **Late wakeups.** After a pause of the process, the timers are due first, but the answers that
//! would have stopped them are still unread in the sockets. Therefore, if a wakeup is late by more
//! than a quarter of the probe interval, the loop first reads a limited number of these messages.
//! Only then do the timers fire.

mod links;
mod messages;
mod outputs;
mod rehearsing;
mod renewal;
mod spans;

use links::{Dial, Link};
use rehearsing::Rehearsals;
use renewal::Renewal;
use spans::Spans;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::clock::Clock;
use super::command::{Command, ExaminationAnswer};
use super::company::Company;
use super::error::Ended;
use super::expiry::Notices;
use super::log::Log;
use super::reload::Keeper;
use super::shared::Shared;
use super::surroundings::Surroundings;
use super::work::{self, Dialling, Outcome};
use crate::transport::link::LinkEvent;
use crate::transport::messages::Budgets;
use crate::transport::tcp::Listener;
use crate::transport::udp::{DATAGRAM_LEN_MAX, Udp};
use crate::transport::{LINGER, LinkError};
use phalanx_gossip::wire::hello::Side;
use phalanx_gossip::wire::refusal::Code;
use phalanx_messages::NodeTask;
use phalanx_protocol::admission::{LinkChange, LinkId};
use phalanx_protocol::membership::{ContactPoint, FailedHandshake, Membership, Output};
use phalanx_time::{Chain, Timestamp, WallClock};

/// The most datagrams that are read after a late wake. A socket's buffer holds fewer by default.
const CATCH_UP_DATAGRAMS_MAX: usize = 4_096;
/// The time that the tasks of the links get to read after a late wake.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(10);
/// The longest wait for acknowledgements that the node leaves, if its last handle was dropped.
const FAREWELL: Duration = Duration::from_secs(5);
/// The most link events that wait for the loop. If there is no room, the node reads nothing more
/// from the link.
const LINK_EVENTS_MAX: usize = 256;
/// The most outcomes that wait for the loop. If there is no room, the task waits.
const OUTCOMES_MAX: usize = 256;

/// The number of sources that [`Driver::wait`] waits for.
const SOURCES: usize = 7;

/// Everything that can wake the loop.
enum Input {
    /// `None` means that no handle exists any more.
    Command(Option<Command>),
    Datagram {
        from: SocketAddr,
        len: usize,
    },
    Due,
    Link((LinkId, LinkEvent)),
    Outcome(Outcome),
    /// A request from the pool of message connections.
    Task(NodeTask),
}

/// Everything that the loop needs at its start.
pub(super) struct Setup {
    pub(super) shared: Arc<Shared>,
    pub(super) clock: Clock,
    pub(super) listener: Listener,
    pub(super) udp: Option<Udp>,
    pub(super) dialling: Dialling,
    pub(super) commands: mpsc::Receiver<Command>,
    pub(super) node_tasks: mpsc::UnboundedReceiver<NodeTask>,
    /// Loads certificates again, if they come from files.
    pub(super) keeper: Option<Keeper>,
    /// Other tasks that run as long as the node.
    pub(super) background: JoinSet<()>,
    /// The pause before members are asked about a new certificate again.
    pub(super) reload_interval: Duration,
    /// The expected number of members.
    pub(super) cluster_size: usize,
    /// The least delay of a wakeup after which the loop reads the sockets first.
    pub(super) slack: Duration,
}

/// The state of the loop: the sockets, the links, and the work that is not complete.
pub(super) struct Driver {
    shared: Arc<Shared>,
    clock: Clock,
    wall_clock: WallClock,
    renewal: Renewal,
    /// The caller that waits for an examination.
    examining: Option<ExaminationAnswer>,
    /// `Some` only in a node that rehearses joins.
    rehearsals: Option<Rehearsals>,
    udp: Option<Udp>,
    dialling: Dialling,
    commands: mpsc::Receiver<Command>,
    /// The requests of the pool of message connections.
    node_tasks: mpsc::UnboundedReceiver<NodeTask>,
    has_handles: bool,
    slack: Duration,
    outcomes: mpsc::Receiver<Outcome>,
    report: mpsc::Sender<Outcome>,
    link_events: mpsc::Receiver<(LinkId, LinkEvent)>,
    link_report: mpsc::Sender<(LinkId, LinkEvent)>,
    /// Other tasks that run as long as the node.
    background: JoinSet<()>,
    /// Tasks that end by themselves.
    tasks: JoinSet<()>,
    links: BTreeMap<LinkId, Link>,
    /// The links that carry messages. Each has the handle that stops its task.
    handed_over: BTreeMap<LinkId, AbortHandle>,
    budgets: Budgets,
    dials: BTreeMap<LinkId, Dial>,
    /// The last addresses of the contact points.
    names: BTreeMap<ContactPoint, Vec<SocketAddr>>,
    company: Company,
    log: Log,
    notices: Notices,
    accepted: u64,
    overflowed: Vec<LinkId>,
    wakeup: Option<Timestamp>,
    /// The source from which the last input came.
    turn: usize,
    ended: Option<Ended>,
    buffer: Vec<u8>,
}

impl Driver {
    /// Creates the driver, and starts to accept connections.
    pub(super) fn new(setup: Setup) -> Self {
        let Setup {
            shared,
            clock,
            listener,
            udp,
            dialling,
            commands,
            node_tasks,
            slack,
            cluster_size,
            keeper,
            mut background,
            reload_interval,
        } = setup;
        let (report, outcomes) = mpsc::channel(OUTCOMES_MAX);
        let (link_report, link_events) = mpsc::channel(LINK_EVENTS_MAX);
        background.spawn(work::accept(
            listener,
            dialling.security.subscribe(),
            dialling.deadline,
            report.clone(),
        ));
        if let Some(quic) = &dialling.quic {
            background.spawn(work::accept_quic(
                quic.endpoint().clone(),
                dialling.security.subscribe(),
                dialling.deadline,
                report.clone(),
            ));
        }
        background.spawn(Arc::clone(&shared.messaging).tend());
        if let Some(keeper) = keeper {
            background.spawn(keeper.run(report.clone()));
        }
        let log = Log::new(shared.core().local().id().clone());
        Self {
            shared,
            clock,
            wall_clock: WallClock::default(),
            renewal: Renewal::new(reload_interval),
            examining: None,
            rehearsals: None,
            udp,
            dialling,
            commands,
            node_tasks,
            slack,
            outcomes,
            report,
            link_events,
            link_report,
            background,
            tasks: JoinSet::new(),
            has_handles: true,
            links: BTreeMap::new(),
            handed_over: BTreeMap::new(),
            budgets: Budgets::default(),
            dials: BTreeMap::new(),
            names: BTreeMap::new(),
            company: Company::new(cluster_size),
            log,
            notices: Notices::default(),
            accepted: 0,
            overflowed: Vec::new(),
            wakeup: None,
            turn: 0,
            ended: None,
            buffer: vec![0; DATAGRAM_LEN_MAX],
        }
    }

    /// Runs the node until it ends. Then it closes everything, and notifies all callers that wait
    /// for the end.
    pub(super) async fn run(mut self, start: impl FnOnce(&mut Membership, Timestamp)) {
        self.feed(start);
        while self.ended.is_none() {
            let input = self.wait().await;
            let is_late = self.is_overdue_by(self.slack);
            self.follow_wall_clock();
            self.take(input);
            if is_late {
                self.catch_up().await;
            }
            if self.is_overdue_by(Duration::ZERO) {
                self.feed(Membership::handle_timeout);
            }
            self.log.catch_up(self.clock.now());
            self.follow_renewal();
            self.notices
                .give(self.clock.wall(), self.shared.trust().as_ref());
            let live = self.shared.core().swim().view().live_len();
            self.company.look(self.clock.now(), live, &self.names);
        }
        self.close().await;
    }

    /// Waits for the next input. The sources take turns, so that a flood from one of them does not
    /// delay the others. The same inputs always come in the same order.
    async fn wait(&mut self) -> Input {
        let Self {
            clock,
            udp,
            buffer,
            wakeup,
            link_events,
            node_tasks,
            outcomes,
            commands,
            tasks,
            turn,
            ..
        } = self;
        let mut datagram = pin!(async {
            match udp {
                Some(udp) => {
                    let (from, len) = udp.receive(buffer).await;
                    Input::Datagram { from, len }
                }
                None => std::future::pending().await,
            }
        });
        let mut due = pin!(async {
            match *wakeup {
                Some(at) => sleep(clock.until(at)).await,
                None => std::future::pending().await,
            }
            Input::Due
        });
        poll_fn(|cx| {
            for _ in 0..SOURCES {
                *turn = (*turn + 1) % SOURCES;
                let input = match *turn {
                    0 => datagram.as_mut().poll(cx).map(Some),
                    1 => link_events.poll_recv(cx).map(|it| it.map(Input::Link)),
                    2 => node_tasks.poll_recv(cx).map(|it| it.map(Input::Task)),
                    3 => outcomes.poll_recv(cx).map(|it| it.map(Input::Outcome)),
                    4 if !self.has_handles => Poll::Pending,
                    4 => commands.poll_recv(cx).map(|it| Some(Input::Command(it))),
                    5 => tasks.poll_join_next(cx).map(|it| it.map(|_| Input::Due)),
                    _ => due.as_mut().poll(cx).map(Some),
                };
                if let Poll::Ready(Some(input)) = input {
                    return Poll::Ready(input);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Handles one input.
    fn take(&mut self, input: Input) {
        match input {
            Input::Command(Some(command)) => self.take_command(command),
            Input::Command(None) => {
                self.has_handles = false;
                self.leave(FAREWELL);
            }
            Input::Datagram { from, len } => self.take_datagram(from, len),
            Input::Due => {}
            Input::Link((link, event)) => self.take_link_event(link, event),
            Input::Outcome(outcome) => {
                self.take_outcome(outcome);
                self.log.forget_fault();
            }
            Input::Task(task) => self.take_node_task(task),
        }
    }

    fn take_command(&mut self, command: Command) {
        match command {
            Command::Abort => self.ended = Some(Ended::Aborted),
            Command::Act(act, done) => {
                self.feed(act);
                // The caller may have stopped waiting.
                let _ = done.send(());
            }
            Command::Examine(chain, answer) => self.examine(chain, answer),
            Command::Leave(patience) => self.leave(patience),
        }
    }

    fn examine(&mut self, chain: Option<Vec<Vec<u8>>>, answer: ExaminationAnswer) {
        let mut started = Ok(());
        // The caller must be stored before the result can come, because that may happen at once.
        let former = self.examining.replace(answer);
        self.feed(|core, now| started = core.examine(now, chain));
        if let Err(error) = started
            && let Some(answer) = std::mem::replace(&mut self.examining, former)
        {
            let _ = answer.send(Err(error));
        }
    }

    fn take_datagram(&mut self, from: SocketAddr, len: usize) {
        let buffer = std::mem::take(&mut self.buffer);
        self.feed(|core, now| {
            // The state machine counts errors. They get no answer.
            let _ = core.handle_datagram(now, from, &buffer[..len]);
        });
        self.buffer = buffer;
    }

    fn take_outcome(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::AcceptFailed(error) => self.log.accept_failed(self.clock.now(), &error),
            Outcome::Accepted {
                peer,
                secured,
                place,
            } => {
                self.accepted += 1;
                let id = LinkId::accepted(self.accepted);
                let spans = Spans::new(id, peer, None);
                self.open(id, peer, Side::Listener, secured, Some(place), spans);
            }
            Outcome::ChainJudged(id, fault) => {
                self.feed(|core, now| core.handle_chain_judged(now, id, fault));
            }
            Outcome::Dialled(id, result) => {
                let Some(Dial { addr, spans, .. }) = self.dials.remove(&id) else {
                    return;
                };
                let span = spans.innermost().clone();
                let _within = span.enter();
                if let Some(rehearsals) = &mut self.rehearsals {
                    rehearsals.note_dial(self.clock.wall(), addr, &result);
                }
                match result {
                    Ok(secured) => self.open(id, addr, Side::Dialer, secured, None, spans),
                    Err(error) => {
                        self.log.dial_failed(self.clock.now(), addr, &error);
                        let code = error.code;
                        self.shared.handshakes.failed(Side::Dialer, code);
                        let rejection = error.certificate_error().map(ToString::to_string);
                        self.feed(|core, now| {
                            core.note_failure(id, rejection, error.correlation);
                            if !matches!(code, Code::HandshakeTimeout | Code::Unreachable) {
                                core.handle_refused(
                                    now,
                                    failed_handshake(Side::Dialer, addr, &error),
                                );
                            }
                            core.handle_link(now, id, LinkChange::Failed(code));
                        });
                    }
                }
            }
            Outcome::Refused { peer, error } => {
                if let Some(source) = &error.source {
                    self.log.note_fault(Chain(source));
                }
                self.shared.handshakes.failed(Side::Listener, error.code);
                self.feed(|core, now| {
                    core.handle_refused(now, failed_handshake(Side::Listener, peer, &error))
                });
            }
            Outcome::MessagesEnded(link, closed) => self.messages_ended(link, closed),
            Outcome::PortChecked(check, state) => {
                self.feed(|core, now| core.handle_port(now, check, state));
            }
            Outcome::Resolved(contact, addrs) => {
                self.names.insert(contact.clone(), addrs.clone());
                self.feed(|core, now| core.handle_resolved(now, &contact, &addrs));
            }
            Outcome::TrustChanged(result, answer) => self.take_trust(result, answer),
            Outcome::Signed(introduction) => self.take_introduction(introduction),
            Outcome::Verified(id, result) => {
                let rejected = result.as_ref().err();
                if let Some(source) = rejected.and_then(|rejected| rejected.source.as_ref()) {
                    self.log.note_fault(source);
                }
                let result = result.map_err(|rejected| rejected.code);
                self.feed(|core, now| core.handle_verified(now, id, result));
                self.log.introduction_refused(self.clock.now());
            }
        }
    }

    /// Reads the messages that came while the process stood still, before the timers can declare
    /// their senders dead.
    async fn catch_up(&mut self) {
        self.log.woken_late(self.clock.now());
        let late_wakes = &self.shared.counters.late_wakes;
        late_wakes.fetch_add(1, Ordering::Relaxed);
        for _ in 0..CATCH_UP_DATAGRAMS_MAX {
            let received = match &self.udp {
                Some(udp) => udp.try_receive(&mut self.buffer),
                None => None,
            };
            let Some((from, len)) = received else { break };
            self.take_datagram(from, len);
        }
        if !self.links.is_empty() {
            sleep(CATCH_UP_PAUSE).await;
        }
        for _ in 0..LINK_EVENTS_MAX {
            let Ok((link, event)) = self.link_events.try_recv() else {
                break;
            };
            self.take_link_event(link, event);
        }
    }

    fn surroundings(&self) -> Arc<dyn Surroundings> {
        Arc::clone(&self.clock.surroundings)
    }

    fn is_overdue_by(&self, slack: Duration) -> bool {
        self.wakeup.is_some_and(|at| self.clock.now() >= at + slack)
    }

    /// Gives the core one input, and carries out all outputs.
    fn feed(&mut self, input: impl FnOnce(&mut Membership, Timestamp)) {
        let shared = Arc::clone(&self.shared);
        let mut core = shared.core();
        let now = self.clock.now();
        input(&mut core, now);
        loop {
            let output = core.poll_output();
            shared.live.follow(&core, &output);
            match output {
                Output::Wait(wakeup) => {
                    shared.follow_standing(&core);
                    break self.wakeup = wakeup.map(|wakeup| wakeup.at);
                }
                output => self.act(&core, output),
            }
        }
        drop(core);
        for id in std::mem::take(&mut self.overflowed) {
            self.cut(id, LinkChange::Closed(Code::Overflow));
        }
    }

    /// Tells other members without a runtime that this node leaves. It uses datagrams, and does not
    /// wait for acknowledgements.
    fn say_goodbye(&self, udp: &Udp) {
        let (mut core, now) = (self.shared.core(), self.clock.now());
        core.leave(now, now);
        loop {
            match core.poll_output() {
                Output::Transmit { to, payload } => udp.send(to, &payload),
                Output::Wait(_) => break,
                _ => {}
            }
        }
    }

    /// Stops the node, and closes everything. Links first send their queued frames, unless the node
    /// is aborted.
    async fn close(mut self) {
        self.udp = None;
        let ended = self.ended.take().unwrap_or(Ended::Aborted);
        self.shared.messaging.stop(&ended);
        self.background.shutdown().await;
        self.link_events.close();
        self.outcomes.close();
        self.links.clear();
        self.dials.values().for_each(|dial| dial.task.abort());
        if ended != Ended::Aborted {
            let all = async { while self.tasks.join_next().await.is_some() {} };
            if timeout(2 * LINGER, all).await.is_err() {
                tracing::debug!(
                    left = self.tasks.len(),
                    "cutting connections that do not close in time"
                );
            }
        }
        self.tasks.shutdown().await;
        if let Some(quic) = self.dialling.quic.take().and_then(Arc::into_inner) {
            quic.close(LINGER).await;
        }
        self.shared.set_ended(ended);
    }
}

fn failed_handshake(side: Side, peer: SocketAddr, error: &LinkError) -> FailedHandshake {
    // If only one side has TLS, the listener refuses and the dialer is refused.
    let is_ours = side == Side::Listener && error.code == Code::SecurityMismatch;
    FailedHandshake {
        peer,
        code: error.code,
        by_us: is_ours || !error.is_peers_word(),
        correlation: error.correlation,
    }
}

impl Drop for Driver {
    /// The runtime can end before the node, for example at the end of `main`. In that case this
    /// notifies callers that wait for the end of the node, and also the other members.
    fn drop(&mut self) {
        // If the node itself has panicked, its core may not be able to send this.
        if let Some(udp) = self.udp.take()
            && !std::thread::panicking()
        {
            self.say_goodbye(&udp);
        }
        self.shared.messaging.stop(&Ended::Aborted);
        self.shared.set_ended(Ended::Aborted);
    }
}
