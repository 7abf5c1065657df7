//! Prefers relays that are known to work, instead of picking them uniformly at random as SWIM does.
//!
//! When a link between two sites breaks, only a few members can still reach both sides, and two
//! random relays will often miss them. A node therefore remembers which relay last reached each
//! target. It also always picks the member that responded most recently as one of the relays. That
//! member is likely to be up, and a missing nack only says something about this node's health if
//! the relay is up.
//!
//! Tested by `restart_behind_broken_link_kills_nobody`.

use crate::swim::index::MemberIndex;

const RESPONDERS_MAX: usize = 4;

/// The members that acked most recently.
#[derive(Debug, Default)]
pub(crate) struct Responders(Vec<MemberIndex>);

impl Responders {
    pub(crate) fn record(&mut self, member: MemberIndex) {
        self.0.retain(|responder| *responder != member);
        self.0.insert(0, member);
        self.0.truncate(RESPONDERS_MAX);
    }

    pub(crate) fn retain(&mut self, is_known: impl Fn(MemberIndex) -> bool) {
        self.0.retain(|responder| is_known(*responder));
    }

    /// Iterates over the responders, latest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = MemberIndex> {
        self.0.iter().copied()
    }
}

/// The relay that last reached a member, if the member isn't answering direct pings.
///
/// This takes half the space of an `Option`, since the local member can stand for "no relay".
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownRelay(MemberIndex);

impl KnownRelay {
    pub(crate) const fn new(relay: MemberIndex) -> Self {
        Self(relay)
    }

    pub(crate) fn get(self) -> Option<MemberIndex> {
        (self.0 != MemberIndex::LOCAL).then_some(self.0)
    }
}

impl Default for KnownRelay {
    fn default() -> Self {
        Self(MemberIndex::LOCAL)
    }
}

/// Picks `count` relays, starting with the latest responder and the target's known relay and
/// filling up with `others`.
pub(crate) fn choose(
    responder: Option<MemberIndex>,
    known: Option<MemberIndex>,
    others: Vec<MemberIndex>,
    count: usize,
) -> Vec<MemberIndex> {
    let mut relays = others;
    for preferred in known.into_iter().chain(responder) {
        relays.retain(|relay| *relay != preferred);
        relays.insert(0, preferred);
    }
    relays.truncate(count);
    relays
}
