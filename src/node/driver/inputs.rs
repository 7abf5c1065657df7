//! Waits for whichever of the driver's inputs is ready first.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::tasks::TaskResult;
use crate::state::command::{DriverCommand, InternalCommand};
use crate::transport::link::LinkEvent;
use crate::transport::udp::GossipSocket;
use phalanx_protocol::LinkId;

/// The order in which input sources are polled.
///
/// Taking turns keeps a flood on one source from starving the rest. Unlike the random order used by
/// `tokio::select!`, it is also the same every time a seed is replayed.
const SOURCES: [Source; 7] = [
    Source::Datagrams,
    Source::Links,
    Source::TaskResults,
    Source::Commands,
    Source::InternalCommands,
    Source::FinishedTasks,
    Source::Timer,
];

#[derive(Clone, Copy)]
enum Source {
    Datagrams,
    Links,
    TaskResults,
    Commands,
    InternalCommands,
    FinishedTasks,
    Timer,
}

/// Anything that can wake the driver.
pub(super) enum Input {
    Command(DriverCommand),
    /// A datagram of this length is in the receive buffer.
    Datagram(usize),
    /// The application dropped its last handle. This is reported once.
    HandlesDropped,
    Internal(InternalCommand),
    Link(LinkId, LinkEvent),
    /// A finished task was reaped.
    TaskFinished,
    TaskResult(TaskResult),
    Timer,
}

/// The receiving ends of the driver's queues.
pub(super) struct Inputs {
    /// `None` once every handle has been dropped.
    commands: Option<mpsc::Receiver<DriverCommand>>,
    internal_commands: mpsc::UnboundedReceiver<InternalCommand>,
    link_events: mpsc::Receiver<(LinkId, LinkEvent)>,
    results: mpsc::Receiver<TaskResult>,
    /// The index in [`SOURCES`] that was polled last.
    last_source: usize,
}

impl Inputs {
    pub(super) const fn new(
        commands: mpsc::Receiver<DriverCommand>,
        internal_commands: mpsc::UnboundedReceiver<InternalCommand>,
        link_events: mpsc::Receiver<(LinkId, LinkEvent)>,
        results: mpsc::Receiver<TaskResult>,
    ) -> Self {
        Self {
            commands: Some(commands),
            internal_commands,
            link_events,
            results,
            last_source: 0,
        }
    }

    /// Waits for a queued input, a datagram, a finished task or the timeout.
    pub(super) async fn wait(
        &mut self,
        udp: Option<&GossipSocket>,
        buffer: &mut [u8],
        tasks: &mut JoinSet<()>,
        background: &mut JoinSet<()>,
        timeout: Option<Duration>,
    ) -> Input {
        let mut datagram = pin!(async {
            match udp {
                Some(udp) => Input::Datagram(udp.receive(buffer).await.1),
                None => pending().await,
            }
        });
        let mut timer = pin!(async {
            match timeout {
                Some(timeout) => sleep(timeout).await,
                None => pending().await,
            }
            Input::Timer
        });
        poll_fn(|cx| {
            while let Poll::Ready(Some(result)) = background.poll_join_next(cx) {
                if result.is_err_and(|error| error.is_panic()) {
                    return Poll::Ready(Input::Internal(InternalCommand::StopAfterPanic));
                }
            }
            for _ in 0..SOURCES.len() {
                self.last_source = (self.last_source + 1) % SOURCES.len();
                let input = match SOURCES[self.last_source] {
                    Source::Datagrams => datagram.as_mut().poll(cx).map(Some),
                    Source::Links => self
                        .link_events
                        .poll_recv(cx)
                        .map(|it| it.map(|(link, event)| Input::Link(link, event))),
                    Source::TaskResults => self
                        .results
                        .poll_recv(cx)
                        .map(|it| it.map(Input::TaskResult)),
                    Source::Commands => self.poll_command(cx).map(Some),
                    Source::InternalCommands => self
                        .internal_commands
                        .poll_recv(cx)
                        .map(|it| it.map(Input::Internal)),
                    Source::FinishedTasks => tasks
                        .poll_join_next(cx)
                        .map(|it| it.map(|_| Input::TaskFinished)),
                    Source::Timer => timer.as_mut().poll(cx).map(Some),
                };
                if let Poll::Ready(Some(input)) = input {
                    return Poll::Ready(input);
                }
            }
            Poll::Pending
        })
        .await
    }

    fn poll_command(&mut self, cx: &mut Context<'_>) -> Poll<Input> {
        let Some(commands) = &mut self.commands else {
            return Poll::Pending;
        };
        commands.poll_recv(cx).map(|command| match command {
            Some(command) => Input::Command(command),
            None => {
                self.commands = None;
                Input::HandlesDropped
            }
        })
    }

    pub(super) fn try_link_event(&mut self) -> Option<(LinkId, LinkEvent)> {
        self.link_events.try_recv().ok()
    }

    /// Closes the queues, waking any tasks that are waiting to send.
    pub(super) fn close(&mut self) {
        self.link_events.close();
        self.results.close();
    }
}
