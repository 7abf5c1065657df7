//! [`SwimContext`] has what all parts use and none owns. The parts borrow it for the length of a
//! call.

use std::collections::VecDeque;

use rand::SeedableRng;
use rand_pcg::Pcg64;

use super::{Event, SwimAction, SwimConfig, SwimStats, SwimTimer};
#[cfg(feature = "fault-injection")]
use crate::fault_injection::FaultSwitch;

/// The number of actions for which memory is kept while no action waits.
const ACTIONS_SPARE: usize = 8;

/// Settings, randomness, counters, and the actions that [`Swim::poll`](super::Swim::poll) returns.
#[derive(Debug)]
pub(crate) struct SwimContext {
    pub(crate) config: SwimConfig,
    pub(crate) rng: Pcg64,
    pub(crate) stats: SwimStats,
    pub(crate) blocked_timers: BlockedTimers,
    #[cfg(feature = "fault-injection")]
    pub(crate) fault_switch: Option<FaultSwitch>,
    actions: VecDeque<SwimAction>,
}

impl SwimContext {
    pub(crate) fn new(config: SwimConfig, seed: u64) -> Self {
        Self {
            config,
            rng: Pcg64::seed_from_u64(seed),
            stats: SwimStats::default(),
            blocked_timers: BlockedTimers::default(),
            #[cfg(feature = "fault-injection")]
            fault_switch: None,
            actions: VecDeque::new(),
        }
    }

    /// Asks the caller of [`Swim`](super::Swim) to do something.
    pub(crate) fn push(&mut self, action: SwimAction) {
        self.actions.push_back(action);
    }

    /// Reports a change of the view.
    pub(crate) fn report(&mut self, event: Event) {
        self.push(SwimAction::Event(event));
    }

    /// Returns the next action. If there is none and no update waits either, this frees the memory
    /// that a burst of updates took.
    pub(crate) fn next_action(&mut self, has_updates: bool) -> Option<SwimAction> {
        if self.actions.is_empty() && !has_updates {
            self.actions.shrink_to(ACTIONS_SPARE);
        }
        self.actions.pop_front()
    }

    pub(crate) fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }
}

/// The timers that have stopped because sends block.
///
/// This is the anomaly of Lifeguard's experiments (arXiv:1707.00788, section V). A member blocks
/// before it sends a message and after it receives one, but its clock and its timers run on. Such a
/// member is dangerous, because its suspicions expire and its probes fail. Probing, gossip and
/// syncs each stop at their first send, like a thread, and continue from there. A probe that waits
/// for a blocked send still has the same deadline, so later acks come too late.
#[derive(Debug, Default)]
pub(crate) struct BlockedTimers {
    stopped: Option<Vec<SwimTimer>>,
}

impl BlockedTimers {
    /// Begins or ends the blocking, and returns whether that is a change.
    pub(crate) fn set(&mut self, blocked: bool) -> bool {
        let is_change = blocked != self.is_blocked();
        if is_change {
            self.stopped = blocked.then(Vec::new);
        }
        is_change
    }

    /// Returns whether the work of this timer may start. While sends block, it may start only once.
    pub(crate) fn try_start(&mut self, timer: SwimTimer) -> bool {
        match &mut self.stopped {
            Some(stopped) if stopped.contains(&timer) => false,
            Some(stopped) => {
                stopped.push(timer);
                true
            }
            None => true,
        }
    }

    /// Returns whether this timer has stopped.
    pub(crate) fn is_stopped(&self, timer: SwimTimer) -> bool {
        let stopped = self.stopped.as_ref();
        stopped.is_some_and(|stopped| stopped.contains(&timer))
    }

    /// Returns whether sends block.
    pub(crate) const fn is_blocked(&self) -> bool {
        self.stopped.is_some()
    }
}
