//! The operations that probes and checks are built from: sending pings and picking relays.

use rand::seq::IteratorRandom;

use super::in_flight::Probe;
use super::order::ProbeOrder;
use super::pings::PingPurpose;
use super::prober::Prober;
use super::timeouts::{ProbeCause, ProbeTimeouts};
use crate::member::MemberState;
use crate::swim::extensions::paused_process::PauseEvidence;
use crate::swim::extensions::relay_choice;
use crate::swim::index::MemberIndex;
use crate::swim::output::{Channel, SwimAction};
use crate::swim::spread::dissemination::PacketBuilder;
use phalanx_common::Timestamp;

/// A finding from a probe or port check that [`Swim`](crate::swim::Swim) needs to act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// The target didn't ack, directly or indirectly. `is_public` is false if this node may be at
    /// fault.
    NoAck {
        target: MemberIndex,
        is_public: bool,
        evidence: PauseEvidence,
    },
    /// The member's process has exited.
    ProcessEnded(MemberIndex),
    /// The member answered over a connection, but not over UDP.
    TcpOnly(MemberIndex),
}

/// Borrows the [`Prober`] along with the components it needs to pick members and send messages.
#[derive(Debug)]
pub(crate) struct ProbeHandler<'a> {
    pub(crate) now: Timestamp,
    pub(crate) prober: &'a mut Prober,
    pub(crate) order: &'a mut ProbeOrder,
    pub(crate) sender: PacketBuilder<'a>,
}

// Pings.
impl ProbeHandler<'_> {
    /// Starts a probe by sending its direct ping.
    pub(crate) fn probe(&mut self, target: MemberIndex, cause: ProbeCause) {
        let nonce = self.nonce(target, PingPurpose::Probe);
        self.retry_datagrams(target, nonce);
        self.sender.ping(target, nonce);
        let version = self.sender.view.members.version(target);
        let config = &self.sender.context.config;
        let timeouts =
            ProbeTimeouts::new(config, cause, self.prober.awareness, &self.prober.late_acks);
        let probe = Probe::new(self.now, nonce, target, version, cause, timeouts);
        self.prober.probes.start(probe);
        self.sender.context.stats.probes_started += 1;
    }

    /// If gossip with the target has switched to TCP, also sends the probe's ping as a datagram to
    /// find out when UDP starts working again.
    fn retry_datagrams(&mut self, target: MemberIndex, nonce: u64) {
        if self.sender.channel_to(target) == Channel::Connection {
            self.sender
                .ping_without_updates(target, nonce, Channel::Datagram);
        }
    }

    pub(crate) fn ping_over_connection(
        &mut self,
        target: MemberIndex,
        purpose: PingPurpose,
        deadline: Timestamp,
    ) {
        let action = SwimAction::FallbackProbe {
            to: self.sender.view.members.member(target).id().clone(),
            probe: self.nonce(target, purpose),
            deadline,
        };
        self.sender.context.push(action);
    }

    /// Repeats a probe's direct ping once the fallback has been acked. Members drop datagrams from
    /// nodes they don't know, so the first ping may have failed even though UDP works.
    pub(crate) fn retry_ping(&mut self, probe: u64, target: MemberIndex) {
        let view = self.sender.view;
        if view.local.member().record().udp && view.members.member(target).record().udp {
            let nonce = self.nonce(target, PingPurpose::Retry { probe });
            self.sender
                .ping_without_updates(target, nonce, Channel::Datagram);
            self.prober.probes.record_retry(self.now, probe);
        }
    }

    /// Registers a ping that the caller is about to send, and returns its nonce.
    pub(crate) fn nonce(&mut self, target: MemberIndex, purpose: PingPurpose) -> u64 {
        self.prober.pings.insert(self.now, target, purpose)
    }
}

// Relays. See `extensions/relay_choice`.
impl ProbeHandler<'_> {
    /// Picks a probe's relays. The random picks favour alive members over suspects, and UDP over
    /// TCP.
    pub(super) fn choose_relays(&mut self, target: MemberIndex) -> Vec<MemberIndex> {
        let context = &mut *self.sender.context;
        let count = context.config.suspect_probes.get() - 1;
        let mut sample = self.order.sample(&mut context.rng, 2 * count + 1);
        sample.retain(|relay| *relay != target);
        sample.sort_by_key(|relay| {
            let member = self.sender.view.members.member(*relay);
            (member.state(), member.channel() == Channel::Connection)
        });
        let responder = self.responders(target).next();
        relay_choice::choose(responder, self.known_relay(target), sample, count)
    }

    /// Picks the known relay of some other, randomly chosen member. A relay that can reach one
    /// member behind a broken link can probably reach the target too.
    pub(super) fn sample_known_relay(&mut self, target: MemberIndex) -> Option<MemberIndex> {
        let members = &self.sender.view.members;
        let relays = self.prober.peers.known_relays();
        relays
            .filter(|relay| *relay != target && members.version(*relay).state.is_live())
            .choose(&mut self.sender.context.rng)
    }

    pub(super) fn sample_alive(&mut self, except: MemberIndex) -> Option<MemberIndex> {
        let members = &self.sender.view.members;
        let sampled = self.order.sample(&mut self.sender.context.rng, 3);
        let is_alive = |index: &MemberIndex| {
            *index != except && members.version(*index).state == MemberState::Alive
        };
        sampled.into_iter().find(is_alive)
    }

    /// Returns the relay that last reached a member, if it is still live.
    pub(super) fn known_relay(&self, target: MemberIndex) -> Option<MemberIndex> {
        let relay = self.prober.peers.get(target)?.relay.get();
        relay.filter(|relay| self.sender.view.members.version(*relay).state.is_live())
    }

    /// Returns the alive members that acked most recently, latest first.
    pub(super) fn responders(&self, except: MemberIndex) -> impl Iterator<Item = MemberIndex> {
        let members = &self.sender.view.members;
        self.prober.responders.iter().filter(move |index| {
            *index != except && members.version(*index).state == MemberState::Alive
        })
    }
}
