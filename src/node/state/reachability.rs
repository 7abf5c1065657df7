//! Publishes the node's reachability to its handles and reports when it changes.

use tokio::sync::watch;

use crate::runtime::clock::NodeClock;
use crate::runtime::traits::NodeChange;
use phalanx_common::Timestamp;
use phalanx_protocol::{Event, Membership, Reachability};

#[derive(Debug, Default)]
pub(crate) struct ReachabilityPublisher {
    latest: watch::Sender<Reachability>,
}

impl ReachabilityPublisher {
    /// Makes readers look again, even if the status hasn't changed.
    pub(crate) fn notify(&self) {
        self.latest.send_modify(|_| ());
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Reachability> {
        self.latest.subscribe()
    }

    /// Publishes the final status when the node stops.
    pub(crate) fn stop(&self) {
        self.latest.send_replace(Reachability::CutOff);
    }

    /// Recomputes the status and notifies readers if it changed. Returns the event to publish if
    /// the node has become connected or cut off.
    pub(crate) fn update_from(
        &self,
        core: &Membership,
        clock: &NodeClock,
        now: Timestamp,
    ) -> Option<Event> {
        let (previous, status) = (*self.latest.borrow(), core.reachability(now));
        if status == previous {
            return None;
        }
        self.latest.send_replace(status);
        clock.runtime.observe(NodeChange::Reachability(status));
        match status {
            Reachability::Connected => {
                Some(Event::reachability_gained(previous == Reachability::CutOff))
            }
            Reachability::CutOff => Some(Event::ReachabilityLost),
            _ => None,
        }
    }
}
