//! Reconstructs each running node's view from the events it reports, for use by the invariant
//! checks.

use foldhash::HashMap;

use crate::model::nodes::NodeId;
use phalanx_common::Timestamp;
use phalanx_gossip::member::{Generation, Incarnation, MemberState, MemberVersion};

/// Every node's view. Stopped nodes have an empty view.
#[derive(Debug, Default)]
pub(crate) struct ObservedViews {
    versions: VersionInterner,
    /// Indexed by observer.
    views: Vec<ObservedView>,
}

impl ObservedViews {
    /// Clears a node's view when its process starts or stops.
    pub(crate) fn clear(&mut self, observer: NodeId) {
        *self.view_mut(observer) = ObservedView::default();
    }

    pub(crate) fn set(&mut self, observer: NodeId, subject: NodeId, record: ObservedRecord) {
        let number = self.versions.intern(record.version);
        let view = self.view_mut(observer);
        if view.records.len() <= subject.index() {
            view.records.resize(subject.index() + 1, PackedRecord::NONE);
        }
        let packed = PackedRecord::new(number, record.version.state, record.since);
        let before = std::mem::replace(&mut view.records[subject.index()], packed);
        view.live = view.live + usize::from(packed.is_live()) - usize::from(before.is_live());
        let is_suspect = |record: PackedRecord| record.state() == Some(MemberState::Suspect);
        view.suspects += usize::from(is_suspect(packed));
        view.suspects -= usize::from(is_suspect(before));
        view.live_max = view.live_max.max(view.live);
    }

    pub(crate) fn get(&self, observer: NodeId, subject: NodeId) -> Option<ObservedRecord> {
        self.versions.unpack(self.packed_record(observer, subject)?)
    }

    pub(crate) fn state(&self, observer: NodeId, subject: NodeId) -> Option<MemberState> {
        self.packed_record(observer, subject)?.state()
    }

    /// Returns how many other members a node sees as live.
    pub(crate) fn live(&self, observer: NodeId) -> usize {
        self.views.get(observer.index()).map_or(0, |view| view.live)
    }

    /// Returns how many members a node sees as suspect.
    pub(crate) fn suspects(&self, observer: NodeId) -> usize {
        let view = self.views.get(observer.index());
        view.map_or(0, |view| view.suspects)
    }

    /// Returns the peak number of other live members that a node has seen since it last started.
    pub(crate) fn live_max(&self, observer: NodeId) -> usize {
        let view = self.views.get(observer.index());
        view.map_or(0, |view| view.live_max)
    }

    /// Forgets the peak, as if the node had always been alone.
    #[cfg(test)]
    pub(crate) fn reset_live_max(&mut self, observer: NodeId) {
        self.view_mut(observer).live_max = 0;
    }

    fn packed_record(&self, observer: NodeId, subject: NodeId) -> Option<PackedRecord> {
        let view = self.views.get(observer.index())?;
        view.records.get(subject.index()).copied()
    }

    fn view_mut(&mut self, observer: NodeId) -> &mut ObservedView {
        if self.views.len() <= observer.index() {
            self.views
                .resize_with(observer.index() + 1, ObservedView::default);
        }
        &mut self.views[observer.index()]
    }
}

#[derive(Debug, Default)]
struct ObservedView {
    /// Indexed by subject.
    records: Vec<PackedRecord>,
    live: usize,
    live_max: usize,
    suspects: usize,
}

/// What an observer knows about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ObservedRecord {
    pub(crate) version: MemberVersion,
    /// When the record last changed, according to the observer's clock.
    pub(crate) since: Timestamp,
}

/// An `ObservedRecord` packed into twelve bytes, since there is one for every pair of nodes.
#[derive(Clone, Copy, Debug)]
struct PackedRecord {
    /// The low two bits hold the state, and the remaining bits hold the version index plus one.
    /// Zero means that there is no record.
    version_and_state: u32,
    /// A timestamp in microseconds, split in two to avoid the padding a `u64` would need.
    since: [u32; 2],
}

impl PackedRecord {
    const NONE: Self = Self {
        version_and_state: 0,
        since: [0; 2],
    };

    fn new(version: VersionIndex, state: MemberState, since: Timestamp) -> Self {
        let number = version.0 + 1;
        assert!(number < 1 << 30, "version count < 2^30");
        let micros = since.as_micros();
        Self {
            version_and_state: number << 2 | state as u32,
            since: [(micros >> 32) as u32, micros as u32],
        }
    }

    fn version(self) -> Option<VersionIndex> {
        (self.version_and_state >> 2)
            .checked_sub(1)
            .map(VersionIndex)
    }

    fn state(self) -> Option<MemberState> {
        self.version()?;
        Some(match self.version_and_state & 0b11 {
            0 => MemberState::Alive,
            1 => MemberState::Suspect,
            2 => MemberState::Dead,
            _ => MemberState::Left,
        })
    }

    fn since(self) -> Timestamp {
        let [high, low] = self.since;
        Timestamp::from_micros(u64::from(high) << 32 | u64::from(low))
    }

    fn is_live(self) -> bool {
        self.state().is_some_and(MemberState::is_live)
    }
}

/// Interns generation and incarnation pairs so that views only need to store a small index.
#[derive(Debug, Default)]
struct VersionInterner {
    seen: Vec<(Generation, Incarnation)>,
    // Never iterated, so its order can't affect any output.
    indices: HashMap<(Generation, Incarnation), VersionIndex>,
}

#[derive(Clone, Copy, Debug)]
struct VersionIndex(u32);

impl VersionInterner {
    fn intern(&mut self, version: MemberVersion) -> VersionIndex {
        let version = (version.generation, version.incarnation);
        let next = VersionIndex(u32::try_from(self.seen.len()).expect("version count < 2^32"));
        *self.indices.entry(version).or_insert_with(|| {
            self.seen.push(version);
            next
        })
    }

    fn unpack(&self, packed: PackedRecord) -> Option<ObservedRecord> {
        let number = packed.version()?;
        let (generation, incarnation) = self.seen[number.0 as usize];
        Some(ObservedRecord {
            version: MemberVersion {
                generation,
                incarnation,
                state: packed.state()?,
            },
            since: packed.since(),
        })
    }
}
