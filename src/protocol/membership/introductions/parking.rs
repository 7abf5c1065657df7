//! [`Parking`] has the records that wait for their introduction.
//!
//! ```text
//! record ──> parked ──> WantIntroductions ──> Introductions ──> verified ──> taken in
//!                       to its relayer
//!                            └── lacks it, or is gone: a random member is asked, up to ASKED_MAX
//! ```
//!
//! Members pass on only verified records, so the sender of a record has its introduction. A waiting
//! record is not in the view and causes no event.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::RecordStats;
use crate::admission::{LinkId, UNPROVEN_LEN_MAX};
use crate::membership::connections::{Connections, Content, Tag};
use crate::membership::context::Context;
use crate::membership::fetcher::{Fetcher, Source};
use phalanx_gossip::member::{IntroductionTag, MemberId};
use phalanx_gossip::wire::frame::{Frame, PageEntry, WANTED_INTRODUCTIONS_MAX};
use phalanx_gossip::wire::hello::Introduction;
use phalanx_time::Timestamp;

/// The limit for waiting records that arrive through gossip. There is at most one for each id.
/// Further ones are dropped, because gossip sends them again.
pub const PARKED_MAX: usize = 1_024;
/// The limit for waiting records that arrive in pages. It is higher, because the pages of a contact
/// point can contain a whole view.
pub const PARKED_PAGES_MAX: usize = phalanx_gossip::swim::MEMBERS_MAX;
/// The longest time that a record waits.
pub const PARKED_FOR: Duration = Duration::from_secs(30);
/// The most connections that a waiting record remembers. Without a limit, a peer could repeat the
/// record on new connections for ever.
const PARKED_LINKS_MAX: usize = 32;
/// The most requests for one introduction.
pub const ASKED_MAX: u32 = 4;

/// The waiting records, and the introductions for which they wait.
#[derive(Debug)]
pub(in crate::membership) struct Parking {
    parked: BTreeMap<MemberId, Parked>,
    oldest_first: BTreeSet<(Timestamp, MemberId)>,
    waiting_for: BTreeMap<IntroductionTag, BTreeSet<MemberId>>,
    fetcher: Fetcher,
    /// The number of records that had to wait, since the start.
    parked_total: u64,
    /// The number of fetched introductions, since the start.
    fetched_total: u64,
}

/// A waiting record.
#[derive(Debug)]
pub(super) struct Parked {
    pub(super) entry: PageEntry,
    /// The member that has sent it.
    pub(super) from: MemberId,
    /// The connection on which it arrived, or `None` if it arrived in a datagram.
    pub(super) via: Option<LinkId>,
    /// The latest connections on which records of this member have arrived since the first one
    /// began to wait. Only joins need them, so these are connections that this node has dialled.
    links: Vec<LinkId>,
    tag: IntroductionTag,
    at: Timestamp,
}

impl Default for Parking {
    fn default() -> Self {
        Self {
            parked: BTreeMap::new(),
            oldest_first: BTreeSet::new(),
            waiting_for: BTreeMap::new(),
            fetcher: Fetcher::new(
                Content::Introductions,
                WANTED_INTRODUCTIONS_MAX,
                Source::Anybody,
            ),
            parked_total: 0,
            fetched_total: 0,
        }
    }
}

impl Parking {
    /// Lets a record wait. It replaces another one of the same member. If there is no room, it is
    /// dropped.
    pub(super) fn park(
        &mut self,
        now: Timestamp,
        tag: IntroductionTag,
        from: MemberId,
        via: Option<LinkId>,
        entry: PageEntry,
    ) {
        let Ok(id) = entry.record().map(|record| record.to_record().id) else {
            return;
        };
        let max = via.map_or(PARKED_MAX, |_| PARKED_PAGES_MAX);
        let held = self.parked.get(&id).map(|held| held.tag);
        if held.is_none() && self.parked.len() >= max {
            return;
        }
        let mut links = match held == Some(tag) {
            // The request for the introduction continues, because the answer may already be on its
            // way.
            true => self.take(&id).map(|held| held.links).unwrap_or_default(),
            false => self.drop_record(&id),
        };
        self.fetcher.want(tag.0, &from, via);
        self.waiting_for.entry(tag).or_default().insert(id.clone());
        links.extend(via.filter(|link| link.is_dialed() && !links.contains(link)));
        if links.len() > PARKED_LINKS_MAX {
            links.remove(0);
        }
        self.oldest_first.insert((now, id.clone()));
        let parked = Parked {
            entry,
            from,
            via,
            links,
            tag,
            at: now,
        };
        self.parked.insert(id, parked);
        self.parked_total += 1;
    }

    /// Removes and returns the records that have waited for an introduction. Call this when the
    /// introduction is known, or cannot be found.
    pub(super) fn release(&mut self, tag: &IntroductionTag) -> Vec<Parked> {
        self.fetcher.forget(&tag.0);
        let ids = self.waiting_for.remove(tag).unwrap_or_default();
        ids.into_iter().filter_map(|id| self.take(&id)).collect()
    }

    /// Drops the records that have waited for too long.
    pub(super) fn expire(&mut self, now: Timestamp) {
        let is_over = |(at, _): &(Timestamp, MemberId)| *at + PARKED_FOR <= now;
        while self.oldest_first.first().is_some_and(is_over)
            && let Some((_, id)) = self.oldest_first.pop_first()
        {
            self.drop_record(&id);
        }
    }

    /// Drops one record, and forgets the introduction if no other record waits for it. Returns the
    /// connections on which the member's records have arrived.
    fn drop_record(&mut self, id: &MemberId) -> Vec<LinkId> {
        let Some(Parked { tag, links, .. }) = self.take(id) else {
            return Vec::new();
        };
        if let Some(ids) = self.waiting_for.get_mut(&tag) {
            ids.remove(id);
            if ids.is_empty() {
                self.waiting_for.remove(&tag);
                self.fetcher.forget(&tag.0);
            }
        }
        links
    }

    fn take(&mut self, id: &MemberId) -> Option<Parked> {
        let parked = self.parked.remove(id)?;
        self.oldest_first.remove(&(parked.at, id.clone()));
        Some(parked)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parked.is_empty()
    }

    /// Adds the counters of this part to `stats`.
    pub(super) fn count(&self, stats: &mut RecordStats) {
        stats.parked = self.parked_total;
        stats.fetched = self.fetched_total;
        stats.waiting = self.parked.len();
    }

    /// Returns whether a record from this dialled connection still waits.
    pub(in crate::membership) fn has_from(&self, link: LinkId) -> bool {
        let mut parked = self.parked.values();
        parked.any(|parked| parked.links.contains(&link))
    }

    /// Returns when the next record is dropped, or the next introduction is requested again.
    pub(in crate::membership) fn next_timeout(&self) -> Option<Timestamp> {
        let oldest = self.oldest_first.first().map(|(at, _)| *at + PARKED_FOR);
        self.fetcher.next_timeout().into_iter().chain(oldest).min()
    }
}

// Fetching introductions.
impl Parking {
    /// Returns the missing introductions for which no request runs.
    pub(super) fn idle(&self) -> impl Iterator<Item = IntroductionTag> {
        self.fetcher.idle().copied().map(IntroductionTag)
    }

    /// Asks for introductions on the connections on which their records have arrived.
    pub(super) fn request_all(&mut self, context: &mut Context<'_>, connections: &mut Connections) {
        for link in self.fetcher.links_to_ask(connections) {
            self.request(context, connections, link);
        }
    }

    /// Returns the next member to ask, if a connection to it is needed.
    pub(in crate::membership) fn next_peer(
        &mut self,
        context: &mut Context<'_>,
        connections: &Connections,
    ) -> Option<MemberId> {
        while let Some(peer) = self.fetcher.next_peer(context.now, connections) {
            if context.is_live(&peer) {
                return Some(peer);
            }
            self.handle_unreachable(context, &peer);
        }
        None
    }

    /// Asks the other end of a connection for missing introductions.
    pub(in crate::membership) fn request(
        &mut self,
        context: &mut Context<'_>,
        connections: &mut Connections,
        link: LinkId,
    ) {
        let tags = self.fetcher.request(context, connections, link);
        if !tags.is_empty() {
            let tags = tags.into_iter().map(IntroductionTag).collect();
            context.send(link, Frame::WantIntroductions(tags));
        }
    }

    /// Takes an answer or a part of one. Returns `None` if this node has not asked for it.
    pub(in crate::membership) fn receive(
        &mut self,
        context: &mut Context<'_>,
        connections: &mut Connections,
        link: LinkId,
        entries: Vec<Introduction>,
        last: bool,
    ) -> Option<()> {
        let request = connections.request(link, Content::Introductions)?;
        for introduction in entries {
            let is_short = introduction.encoded_len() <= UNPROVEN_LEN_MAX;
            if !is_short || !request.tags.remove(&introduction.hash().tag().0) {
                return None;
            }
            self.fetched_total += 1;
            context.admission.verify_fetched(introduction);
        }
        request.deadline = context.deadline();
        if last {
            let open = connections.finish_request(link, Content::Introductions);
            self.retry(context, open);
        }
        Some(())
    }

    /// Asks another member for the introductions that a request did not get.
    pub(in crate::membership) fn retry(&mut self, context: &mut Context<'_>, open: BTreeSet<Tag>) {
        let other = context.random_live(1).pop();
        let open = self.fetcher.reopen(open);
        self.ask_another(context.now, open, other.as_ref());
    }

    /// Asks another member, because this one cannot be reached.
    pub(in crate::membership) fn handle_unreachable(
        &mut self,
        context: &mut Context<'_>,
        peer: &MemberId,
    ) {
        if self.fetcher.is_dialling(peer) {
            let mut others = context.random_live(2);
            others.retain(|other| other != peer);
            let open = self.fetcher.fail_dial(peer);
            self.ask_another(context.now, open, others.first());
        }
    }

    fn ask_another(&mut self, now: Timestamp, open: Vec<(Tag, u32)>, other: Option<&MemberId>) {
        for (tag, asked) in open {
            match other.filter(|_| asked < ASKED_MAX) {
                Some(peer) => self.fetcher.retry(tag, peer.clone(), now),
                None => drop(self.release(&IntroductionTag(tag))),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::Output;
    use crate::membership::tests::{NOW, node, record};
    use phalanx_gossip::member::Generation;
    use phalanx_gossip::wire::update::encode_record;

    /// Two contact points send the same view. Both joins must wait until the record in it is
    /// checked, and both must then continue.
    #[test]
    fn a_record_that_comes_on_two_connections_holds_both_up_until_it_is_judged() {
        let mut parking = Parking::default();
        let links = [LinkId::dialed(0), LinkId::dialed(1)];
        let tag = IntroductionTag([1; 16]);
        let from = MemberId::new("3").unwrap();
        for link in links {
            let entry = PageEntry {
                record: encode_record(&record("2", 2, 5), &[]),
                verdict: None,
            };
            parking.park(NOW, tag, from.clone(), Some(link), entry);
        }
        assert!(links.iter().all(|link| parking.has_from(*link)));
        assert_eq!(parking.release(&tag).len(), 1);
        assert!(!links.iter().any(|link| parking.has_from(*link)));
    }

    #[test]
    fn parked_record_remembers_limited_connections() {
        let mut parking = Parking::default();
        let from = MemberId::new("3").unwrap();
        let entry = PageEntry {
            record: encode_record(&record("2", 2, 5), &[]),
            verdict: None,
        };
        let tag = IntroductionTag([1; 16]);
        for link in (0..1_000).map(LinkId) {
            parking.park(NOW, tag, from.clone(), Some(link), entry.clone());
        }
        assert_eq!(parking.parked["2"].links.len(), PARKED_LINKS_MAX);
        assert!(parking.has_from(LinkId(998)));
    }

    /// Several contact points send the record of a member while its introduction is on its way.
    #[test]
    fn an_introduction_is_asked_for_once_though_its_record_comes_again() {
        let mut parking = Parking::default();
        let mut connections = Connections::default();
        let (link, tag) = (LinkId::dialed(0), IntroductionTag([1; 16]));
        let from = MemberId::new("3").unwrap();
        connections.open_member(NOW, link, &from, Generation::new(1));
        let mut node = node(None);
        let (mut context, _) = node.split();
        for _ in 0..2 {
            let entry = PageEntry {
                record: encode_record(&record("2", 2, 5), &[]),
                verdict: None,
            };
            parking.park(NOW, tag, from.clone(), Some(link), entry);
            parking.request_all(&mut context, &mut connections);
            assert_eq!(parking.idle().count(), 0, "it is asked for");
            connections.finish_request(link, Content::Introductions);
        }
        let sent = context.outbox.iter();
        let sent = sent.filter(|output| matches!(output, Output::Send(..)));
        assert_eq!(sent.count(), 1);
    }
}
