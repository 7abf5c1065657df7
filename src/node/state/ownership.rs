//! Publishes what a node's handles need to tell whether another member may have served a key.
//!
//! A key can be served elsewhere in two ways. If this node's own view gave it away, [`Departures`]
//! shows when it came back. If another member's view lacked this node, that member says so once the
//! node is back in it, which starts a new *epoch* for all keys. So does any break in this node's own
//! service, since the members that took over may not live to report it.
//!
//! Only the [`Service`] is tracked until the application first asks. From then on, readers take no
//! lock, and writers are serialised by the state machine's lock.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::service::Service;
use super::suspension::SuspensionDetector;
use crate::runtime::clock::NodeClock;
use phalanx_common::Timestamp;
use phalanx_gossip::member::{Lifecycle, MemberId};
use phalanx_gossip::swim::Member;
use phalanx_protocol::{Departures, Event, LiveMember, LiveView, Membership, MembershipOutput};

/// How far the wall clock may lag behind the driver's last reading before it counts as set back.
const CLOCK_SLACK: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct OwnershipPublisher {
    service: Mutex<Service>,
    latest: OnceLock<ArcSwap<Ownership>>,
    /// The snapshot is valid between these wall-clock times, in milliseconds. Outside them, the
    /// node has been paused or suspended, or its clock was stepped, and the driver has yet to react.
    /// The wall clock alone covers all three, which saves readers from checking two clocks.
    valid_from: AtomicU64,
    valid_until: AtomicU64,
    is_stopped: AtomicBool,
}

/// A consistent snapshot of the facts behind every key's tenure.
#[derive(Clone, Debug)]
pub(crate) struct Ownership {
    pub(crate) epoch: u64,
    pub(crate) view: Arc<LiveView>,
    /// This node's entry in `view`, unless it is draining.
    pub(crate) local: Option<LiveMember>,
    pub(crate) departures: Arc<Departures>,
    /// Like `epoch`, but for the breaks in which this node couldn't follow members' metadata.
    pub(crate) metadata_epoch: u64,
    pub(crate) is_missing_metadata: bool,
    is_serving: bool,
    /// The last view in which this node was serving.
    served_view: Option<Arc<LiveView>>,
}

impl OwnershipPublisher {
    /// Starts tracking ownership, unless another thread got there first.
    pub(crate) fn start(
        &self,
        core: &Membership,
        view: Arc<LiveView>,
        suspension: &SuspensionDetector,
        now: Timestamp,
    ) {
        self.latest.get_or_init(|| {
            let is_serving = self.update_service(core, now);
            self.store_validity(core, suspension, now);
            ArcSwap::from_pointee(Ownership {
                epoch: 0,
                local: view.get(core.local().id()).cloned(),
                served_view: is_serving.then(|| Arc::clone(&view)),
                view,
                departures: Arc::default(),
                metadata_epoch: 0,
                is_missing_metadata: core.is_missing_metadata(now),
                is_serving,
            })
        });
    }

    /// Applies the last input's pending outputs, which led to `view`. Returns the members that have
    /// entered the view after this node served without them.
    pub(crate) fn update_from(
        &self,
        core: &Membership,
        view: &Arc<LiveView>,
        now: Timestamp,
    ) -> Vec<MemberId> {
        let is_serving = self.update_service(core, now);
        let Some(latest) = self.latest.get() else {
            return Vec::new();
        };
        let previous = latest.load_full();
        let mut next = Ownership::clone(&previous);
        next.view = Arc::clone(view);
        next.is_serving = is_serving;
        next.is_missing_metadata = core.is_missing_metadata(now);
        if next.is_missing_metadata && !previous.is_missing_metadata {
            next.metadata_epoch += 1;
            warn_of_missing(core, "new metadata", "tenure_among");
        }
        if previous.is_serving && core.is_missing_members(now) {
            warn_of_missing(core, "a new member", "tenure");
        }
        if is_serving {
            next.epoch += u64::from(!previous.is_serving);
            next.served_view = Some(Arc::clone(view));
        }
        for output in core.pending_outputs() {
            next.epoch += u64::from(matches!(output, MembershipOutput::TakenOver));
            if let Some(member) = departed_member(output) {
                Arc::make_mut(&mut next.departures).record(member, &previous.view);
            }
        }
        if !Arc::ptr_eq(view, &previous.view) {
            next.record_metadata(core, &previous.view);
        }
        if next.is_same_as(&previous) {
            return Vec::new();
        }
        next.local = view.get(core.local().id()).cloned();
        latest.store(Arc::new(next));
        previous.members_to_notify(core, view)
    }

    /// Returns whether the node may serve after the latest input.
    fn update_service(&self, core: &Membership, now: Timestamp) -> bool {
        let mut service = self.service.lock();
        *service = service.next(core, now);
        *service == Service::Active
    }

    /// Keeps the snapshot valid until the driver's next wakeup is overdue by a pause. This must
    /// follow [`Self::update_from`], or a reader could accept a snapshot from before the last pause.
    pub(crate) fn renew(&self, core: &Membership, suspension: &SuspensionDetector, now: Timestamp) {
        if self.is_started() {
            self.store_validity(core, suspension, now);
        }
    }

    fn store_validity(&self, core: &Membership, suspension: &SuspensionDetector, now: Timestamp) {
        // A fresh offset would hide a suspension that the state machine doesn't know about yet.
        let offset = suspension.offset();
        let millis = |at| offset.to_wall_time(at).as_millis();
        // A node that is alone never counts as paused, and may not wake up for a long time.
        let (from, until) = match core.paused_at() {
            Some(paused_at) => (millis(now - CLOCK_SLACK), millis(paused_at)),
            None => (0, u64::MAX),
        };
        self.valid_from.store(from, Ordering::Release);
        self.valid_until.store(until, Ordering::Release);
    }

    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
    }

    pub(crate) fn is_started(&self) -> bool {
        self.latest.get().is_some()
    }

    /// Calls `read` with the latest snapshot, if the node may serve right now.
    pub(crate) fn read<T>(
        &self,
        clock: &NodeClock,
        read: impl FnOnce(&Ownership) -> T,
    ) -> Option<T> {
        let valid =
            self.valid_from.load(Ordering::Acquire)..self.valid_until.load(Ordering::Acquire);
        if !valid.contains(&clock.wall().as_millis()) || self.is_stopped.load(Ordering::Acquire) {
            return None;
        }
        let latest = self.latest.get()?.load();
        latest.is_serving.then(|| read(&latest))
    }
}

impl Ownership {
    /// Records the entries of `previous` whose metadata the last input has changed.
    fn record_metadata(&mut self, core: &Membership, previous: &LiveView) {
        let changed = core.pending_outputs().filter_map(changed_member);
        for id in changed.chain([core.local().id()]) {
            if let (Some(old), Some(new)) = (previous.get(id), self.view.get(id))
                && old.metadata() != new.metadata()
            {
                Arc::make_mut(&mut self.departures).record_metadata(old);
            }
        }
    }

    fn is_same_as(&self, other: &Self) -> bool {
        (self.epoch, self.is_serving) == (other.epoch, other.is_serving)
            && self.is_missing_metadata == other.is_missing_metadata
            && Arc::ptr_eq(&self.view, &other.view)
            && Arc::ptr_eq(&self.departures, &other.departures)
    }

    /// Returns the members that `view` adds, and that this node was last serving without.
    fn members_to_notify(&self, core: &Membership, view: &LiveView) -> Vec<MemberId> {
        let Some(served_view) = &self.served_view else {
            return Vec::new();
        };
        let changed = core.pending_outputs().filter_map(changed_member);
        let mut ids: Vec<_> = changed
            .filter(|id| {
                // A restart can change a member's role, and so which keys it is eligible for.
                let generation = |view: &LiveView| view.get(id).map(|it| it.generation());
                let current = generation(view);
                current.is_some()
                    && current != generation(&self.view)
                    && current != generation(served_view)
            })
            .cloned()
            .collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}

fn warn_of_missing(core: &Membership, what: &str, method: &str) {
    tracing::warn!(
        node = %core.local().id(),
        remedy = "check that this node can reach other members' cluster ports over TCP",
        "no member has answered requests about {what}; `{method}` will return `None` until one does"
    );
}

/// Returns the member that an output reports as dead, draining or departed.
fn departed_member(output: &MembershipOutput) -> Option<&Member> {
    let MembershipOutput::Event(event) = output else {
        return None;
    };
    match event {
        Event::MemberDied { member, .. } | Event::MemberLeft(member) => Some(member),
        Event::MemberJoined(member)
        | Event::MemberRefuted(member)
        | Event::MemberUpdated(member) => {
            Some(member).filter(|it| it.record().lifecycle != Lifecycle::Active)
        }
        _ => None,
    }
}

/// Returns the member whose entry in the live view may have changed.
pub(super) fn changed_member(output: &MembershipOutput) -> Option<&MemberId> {
    let (MembershipOutput::Event(event) | MembershipOutput::SuppressedEvent(event)) = output else {
        return None;
    };
    match event {
        Event::MemberDied { member, .. }
        | Event::MemberJoined(member)
        | Event::MemberLeft(member)
        | Event::MemberRefuted(member)
        | Event::MemberUpdated(member) => Some(member.id()),
        Event::MemberForgotten(id) | Event::MetadataChanged { id, .. } => Some(id),
        _ => None,
    }
}
