//! Prefers relays that are known to work, instead of picking them uniformly at random as SWIM does.
//!
//! When a link between two sites breaks, only a few members can still reach both sides, and two
//! random relays will often miss them. A node therefore remembers which relay last reached each
//! target. It also always picks the member that responded most recently as one of the relays. That
//! member is likely to be up, and a missing nack only says something about this node's health if
//! the relay is up.
//!
//! Tested by `restart_behind_broken_link_kills_nobody`.

use std::collections::BTreeMap;

use rand::seq::IteratorRandom;

use crate::member::MemberState;
use crate::swim::Channel;
use crate::swim::probe::prober::ProbeHandler;
use crate::swim::state::index::MemberIndex;

const RESPONDERS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct RelayHistory {
    /// The members that acked most recently, latest first.
    responders: Vec<MemberIndex>,
    /// For each member that isn't answering direct pings, the last relay that reached it.
    known_relays: BTreeMap<MemberIndex, MemberIndex>,
}

impl RelayHistory {
    pub(crate) fn record_responder(&mut self, index: MemberIndex) {
        self.responders.retain(|responder| *responder != index);
        self.responders.insert(0, index);
        self.responders.truncate(RESPONDERS_MAX);
    }

    pub(crate) fn remember_relay(&mut self, target: MemberIndex, relay: MemberIndex) {
        self.known_relays.insert(target, relay);
    }

    pub(crate) fn forget_relay(&mut self, target: MemberIndex) {
        self.known_relays.remove(&target);
    }

    pub(crate) fn forget(&mut self, index: MemberIndex) {
        self.responders.retain(|responder| *responder != index);
        self.known_relays
            .retain(|target, relay| *target != index && *relay != index);
    }
}

impl ProbeHandler<'_> {
    /// Picks the latest responder, then the target's known relay, then random members. The random
    /// picks favour alive members over suspects, and UDP over TCP.
    pub(crate) fn choose_relays(&mut self, target: MemberIndex) -> Vec<MemberIndex> {
        let context = &mut *self.sender.context;
        let count = context.config.suspect_probes.get() - 1;
        let mut relays = self.order.sample(&mut context.rng, 2 * count + 1);
        relays.retain(|relay| *relay != target);
        relays.sort_by_key(|relay| {
            let member = self.sender.view.members.member(*relay);
            (member.state(), member.channel() == Channel::Connection)
        });
        let responder = self.responders(target).next();
        let known = self.known_relay(target);
        for preferred in known.into_iter().chain(responder) {
            relays.retain(|relay| *relay != preferred);
            relays.insert(0, preferred);
        }
        relays.truncate(count);
        relays
    }

    /// Returns the relay that last reached a member, if it is still live.
    pub(crate) fn known_relay(&self, target: MemberIndex) -> Option<MemberIndex> {
        let relay = self.prober.relay_history.known_relays.get(&target).copied();
        relay.filter(|relay| self.sender.view.members.version(*relay).state.is_live())
    }

    /// Picks the known relay of some other, randomly chosen member. A relay that can reach one
    /// member behind a broken link can probably reach the target too.
    pub(crate) fn sample_known_relay(&mut self, target: MemberIndex) -> Option<MemberIndex> {
        let members = &self.sender.view.members;
        let relays = self.prober.relay_history.known_relays.values().copied();
        relays
            .filter(|relay| *relay != target && members.version(*relay).state.is_live())
            .choose(&mut self.sender.context.rng)
    }

    /// Returns the alive members that acked most recently, latest first.
    pub(crate) fn responders(&self, except: MemberIndex) -> impl Iterator<Item = MemberIndex> {
        let members = &self.sender.view.members;
        let responders = self.prober.relay_history.responders.iter().copied();
        responders.filter(move |index| {
            *index != except && members.version(*index).state == MemberState::Alive
        })
    }

    pub(crate) fn sample_alive(&mut self, except: MemberIndex) -> Option<MemberIndex> {
        let members = &self.sender.view.members;
        let sampled = self.order.sample(&mut self.sender.context.rng, 3);
        let is_alive = |index: &MemberIndex| {
            *index != except && members.version(*index).state == MemberState::Alive
        };
        sampled.into_iter().find(is_alive)
    }
}
