//! What this node's probes and port checks have found out about each member.
//!
//! A member only gets a row once there is something to record, which in a large cluster may take
//! over an hour.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::swim::extensions::port_check::ExitEvidence;
use crate::swim::extensions::relay_choice::KnownRelay;
use crate::swim::index::MemberIndex;

/// How many probes a member must answer through relays alone, with no direct answer in between,
/// before its link counts as broken.
///
/// Random loss hits a relayed ping's four packets more often than a direct ping's two, and spares
/// TCP, so it very rarely produces a streak this long. A slow or dying member fails the relays too.
const RELAYED_STREAK_MIN: u32 = 8;

/// Statistics for this node's probes of one member, since that member joined or restarted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerProbeStats {
    /// The number of completed probes.
    pub probes: u64,
    /// The number of completed probes that received no direct ack.
    pub lost: u64,
    /// The round-trip time of the last directly acked probe.
    pub round_trip: Option<Duration>,
}

/// One member's row.
#[derive(Debug, Default)]
pub(crate) struct Peer {
    probes: u32,
    lost: u32,
    round_trip: Option<Duration>,
    /// How many probes only succeeded through a relay since the member last answered directly.
    relayed_streak: u32,
    pub(super) relay: KnownRelay,
    /// Boxed, since few members have any.
    pub(super) exit: Option<Box<ExitEvidence>>,
}

// Every member gets a row eventually, so put anything large and rare behind a pointer.
const _: () = assert!(size_of::<Peer>() <= 40);

impl Peer {
    /// Records a completed probe. `round_trip` is `None` if there was no direct ack.
    pub(super) fn record_probe(&mut self, round_trip: Option<Duration>) {
        self.probes = self.probes.saturating_add(1);
        self.lost = self.lost.saturating_add(round_trip.is_none().into());
        self.round_trip = round_trip.or(self.round_trip);
    }

    pub(super) const fn record_relayed_only(&mut self) {
        self.relayed_streak = self.relayed_streak.saturating_add(1);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Peers(BTreeMap<MemberIndex, Peer>);

impl Peers {
    /// Returns a member's row, adding it if necessary.
    pub(super) fn entry(&mut self, member: MemberIndex) -> &mut Peer {
        self.0.entry(member).or_default()
    }

    /// Discards what only applied to a member's previous process.
    pub(crate) fn handle_restart(&mut self, member: MemberIndex) {
        if let Some(peer) = self.get_mut(member) {
            *peer = Peer {
                probes: 0,
                lost: 0,
                round_trip: None,
                // These describe the path to the member, which a restart doesn't repair.
                relayed_streak: peer.relayed_streak,
                relay: std::mem::take(&mut peer.relay),
                // This names the generation that it applies to.
                exit: peer.exit.take(),
            };
        }
    }

    /// Ends a member's streak once it has answered directly, however late, or returned from the
    /// dead.
    pub(crate) fn end_relayed_streak(&mut self, member: MemberIndex) {
        if let Some(peer) = self.get_mut(member) {
            peer.relayed_streak = 0;
        }
    }

    pub(super) fn retain(&mut self, is_known: impl Fn(MemberIndex) -> bool) {
        self.0.retain(|member, peer| {
            if peer.relay.get().is_some_and(|relay| !is_known(relay)) {
                peer.relay = KnownRelay::default();
            }
            is_known(*member)
        });
    }

    pub(super) fn get_mut(&mut self, member: MemberIndex) -> Option<&mut Peer> {
        self.0.get_mut(&member)
    }

    pub(super) fn exit_evidence_mut(
        &mut self,
    ) -> impl Iterator<Item = (MemberIndex, &mut ExitEvidence)> {
        let rows = self.0.iter_mut();
        rows.filter_map(|(member, peer)| Some((*member, peer.exit.as_deref_mut()?)))
    }

    pub(super) fn get(&self, member: MemberIndex) -> Option<&Peer> {
        self.0.get(&member)
    }

    pub(super) fn known_relays(&self) -> impl Iterator<Item = MemberIndex> {
        self.0.values().filter_map(|peer| peer.relay.get())
    }

    /// Returns a member's statistics, or `None` if no probe of it has finished yet.
    pub(crate) fn stats(&self, member: MemberIndex) -> Option<PeerProbeStats> {
        let peer = self.get(member).filter(|peer| peer.probes > 0)?;
        Some(PeerProbeStats {
            probes: peer.probes.into(),
            lost: peer.lost.into(),
            round_trip: peer.round_trip,
        })
    }

    /// Iterates over the members that keep answering through relays, but never directly.
    pub(crate) fn relayed_only(&self) -> impl Iterator<Item = MemberIndex> {
        let rows = self.0.iter();
        rows.filter(|(_, peer)| peer.relayed_streak >= RELAYED_STREAK_MIN)
            .map(|(member, _)| *member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: MemberIndex = MemberIndex(1);
    const RELAY: MemberIndex = MemberIndex(2);

    #[test]
    fn forgetting_member_discards_its_probe_stats() {
        let mut peers = Peers::default();
        peers.entry(MEMBER).relay = KnownRelay::new(RELAY);
        assert_eq!(peers.stats(MEMBER), None);
        let round_trip = Some(Duration::from_millis(2));
        peers.entry(MEMBER).record_probe(round_trip);
        peers.entry(MEMBER).record_probe(None);
        let expected = PeerProbeStats {
            probes: 2,
            lost: 1,
            round_trip,
        };
        assert_eq!(peers.stats(MEMBER), Some(expected));
        peers.retain(|member| member != MEMBER);
        assert_eq!(peers.stats(MEMBER), None);
    }

    #[test]
    fn forgotten_member_is_no_longer_a_relay() {
        let mut peers = Peers::default();
        peers.entry(MEMBER).relay = KnownRelay::new(RELAY);
        peers.retain(|_| true);
        assert!(peers.known_relays().eq([RELAY]));
        peers.retain(|member| member != RELAY);
        assert_eq!(peers.known_relays().count(), 0);
    }
}
