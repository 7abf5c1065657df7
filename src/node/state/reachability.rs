//! Publishes the node's reachability to its handles and logs when it is cut off.

use tokio::sync::watch;

use crate::runtime::clock::NodeClock;
use crate::runtime::traits::NodeChange;
use phalanx_common::Timestamp;
use phalanx_protocol::{Membership, Reachability};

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

    /// Notifies readers if the status has changed.
    pub(crate) fn update_from(&self, core: &Membership, clock: &NodeClock, now: Timestamp) {
        let (previous, status) = (*self.latest.borrow(), core.reachability(now));
        if status == previous {
            return;
        }
        self.latest.send_replace(status);
        clock.runtime.observe(NodeChange::Reachability(status));
        // These aren't warnings, since the diagnosis decides whether the silence is a problem.
        if let Some(silent) = core.unreachable_members() {
            let silent = silent.len();
            tracing::info!(silent, "most of the expected members are silent");
        } else if previous == Reachability::CutOff {
            tracing::info!("most of the expected members are answering again");
        }
    }
}
