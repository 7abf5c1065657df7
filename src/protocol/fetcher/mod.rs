//! Fetches what a member's record only refers to, which is its identity or its metadata.
//!
//! If the record was announced, every member needs the content at the same time, so a node waits
//! until a connected member offers it. Otherwise, it first asks whoever sent it the record, so that
//! content spreads along the same path as the gossip. After a miss, it alternates between a random
//! connected member and the sender.
//!
//! In a large cluster the sender is seldom connected, and dialing it would cost every member a TLS
//! handshake per update. A node therefore polls its existing connections instead, and each round of
//! polling doubles the number of members that hold the content. It only dials if the owner itself
//! gossiped the record, if it has no connections or one has fallen silent, or after [`POLLS_MAX`]
//! misses.
//!
//! ```text
//! start ──> Sender ── not connected ──> AnyConnected ── there is none ──> Dial
//!             └──────────────────────────────┼─────────────────────────────┘
//!                                            ▼
//!    one of those three <── Waiting <── Requested ──> Delivered
//!                                  a miss
//! ```
//!
//! All fetches that are ready for the same member share one request. A fetch runs until its caller
//! removes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::seq::IteratorRandom;

use crate::context::MembershipContext;
use crate::interface::LinkId;
use crate::jitter::Jitter;
use crate::requests::{RequestId, RequestOwner};
use crate::wire::frame::Request;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::delivery::Delivery;

/// Delay before the first retry. It grows slowly while we're still polling.
const RETRY_DELAY: Duration = Duration::from_millis(50);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// Number of misses after which we start dialing and backing off exponentially.
const POLLS_MAX: u32 = 12;

/// The connections on which contact points are sending us their views.
pub(crate) type JoinLinks<'a> = BTreeMap<&'a MemberId, LinkId>;

/// Something of a member's that can be fetched from any node that has it.
pub(crate) trait Wanted {
    const OWNER: RequestOwner;
    /// Maximum number of fetches in one request.
    const BATCH_LEN_MAX: usize;
    /// Maximum number of members to ask concurrently.
    const REQUESTS_MAX: usize;
    /// Whether a contact point answers during a join. If not, what it announced is only requested
    /// afterwards, since all other members would refuse us until then.
    const IS_SERVED_TO_JOINERS: bool;

    fn request(batch: &[(&MemberId, &Self)]) -> Request;
}

/// Why a request didn't deliver everything that it asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissCause {
    /// The member replied without it.
    NotInReply,
    /// The member is slow, but may still reply.
    Delayed,
    Failed,
}

/// The fetches in progress, at most one per member.
#[derive(Debug)]
pub(crate) struct Fetcher<T> {
    by_owner: BTreeMap<MemberId, Fetch<T>>,
    /// A joiner may have a fetch for every member, and checks them after every input. Grouping them
    /// lets it skip a busy peer without visiting that peer's fetches.
    by_stage: BTreeMap<Stage, BTreeSet<MemberId>>,
    /// The fetches in [`Stage::Waiting`], which are kept out of `by_stage` as there may be many.
    waiting: BTreeSet<(Timestamp, MemberId)>,
    /// The fetches that no member has replied to, even to say that it lacks the content.
    unanswered: BTreeSet<(Timestamp, MemberId)>,
}

#[derive(Debug)]
struct Fetch<T> {
    wanted: T,
    stage: Stage,
    /// Who last sent us the record. Cleared if that member stops answering.
    sender: Option<MemberId>,
    /// Whether `sender` sent the record to every member, all of which would otherwise dial it.
    is_announced: bool,
    misses: u32,
    /// The fetch's key in `unanswered`, which a restart keeps.
    started_at: Timestamp,
    /// Until this time, we only ask a sender. A connected one may yet turn up.
    poll_at: Timestamp,
}

/// What a fetch is waiting for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Ask this member if it's connected.
    Sender(MemberId),
    /// Ask this member even if that takes a dial.
    Dial(MemberId),
    AnyConnected,
    Waiting(Timestamp),
    Requested(RequestId),
    /// The content has arrived and is being verified.
    Delivered,
}

impl<T> Default for Fetcher<T> {
    fn default() -> Self {
        Self {
            by_owner: BTreeMap::new(),
            by_stage: BTreeMap::new(),
            waiting: BTreeSet::new(),
            unanswered: BTreeSet::new(),
        }
    }
}

impl<T> Fetch<T> {
    /// Returns whether the polls and two dials have all missed.
    const fn is_exhausted(&self) -> bool {
        self.misses >= POLLS_MAX + 2
    }
}

// The table.
impl<T: Wanted> Fetcher<T> {
    /// Starts a fetch, replacing any earlier one for `owner`. Follow this with
    /// [`Self::add_sender`].
    pub(crate) fn start(&mut self, now: Timestamp, owner: &MemberId, wanted: T) {
        let started_at = self.mark_answered(owner).unwrap_or(now);
        self.remove(owner);
        self.unanswered.insert((started_at, owner.clone()));
        let fetch = Fetch {
            wanted,
            stage: Stage::Waiting(now),
            sender: None,
            is_announced: false,
            misses: 0,
            started_at,
            poll_at: now + RETRY_DELAY,
        };
        self.by_owner.insert(owner.clone(), fetch);
        self.set_stage(owner, Stage::Waiting(now));
    }

    /// Notes that `sender` has sent us the record.
    ///
    /// After an announcement, a fetch that has nobody else to ask waits until `offer_deadline` for an
    /// offer. Any other sender is asked next, unless it's merely repeating itself and would
    /// otherwise take every turn.
    pub(crate) fn add_sender(
        &mut self,
        owner: &MemberId,
        sender: MemberId,
        delivery: Delivery,
        offer_deadline: Timestamp,
    ) {
        let Some(fetch) = self.by_owner.get_mut(owner) else {
            return;
        };
        let is_announced = delivery == Delivery::Announcement;
        if is_announced && fetch.sender.is_some() {
            return;
        }
        let is_repeat = fetch.sender.replace(sender.clone()).as_ref() == Some(&sender);
        let was_announced = std::mem::replace(&mut fetch.is_announced, is_announced);
        match fetch.stage {
            Stage::Requested(_) | Stage::Delivered => {}
            Stage::Dial(_) if delivery != Delivery::Offer => {}
            _ if is_announced => {
                fetch.poll_at = offer_deadline;
                self.set_stage(owner, Stage::Waiting(offer_deadline));
            }
            _ if is_repeat && !was_announced => {}
            _ => self.set_stage(owner, Stage::Sender(sender)),
        }
    }

    /// Stops requesting something that has arrived. Returns `false` if it had already arrived.
    pub(crate) fn mark_delivered(&mut self, owner: &MemberId) -> bool {
        let is_new = self.by_owner[owner].stage != Stage::Delivered;
        self.set_stage(owner, Stage::Delivered);
        self.mark_answered(owner);
        is_new
    }

    /// Takes a fetch off the unanswered ones, and returns since when it was among them.
    pub(crate) fn mark_answered(&mut self, owner: &MemberId) -> Option<Timestamp> {
        let since = self.by_owner.get(owner)?.started_at;
        let was_unanswered = self.unanswered.remove(&(since, owner.clone()));
        was_unanswered.then_some(since)
    }

    /// Returns the start and owner of each fetch that no member has replied to, oldest first.
    pub(crate) fn unanswered(&self) -> impl Iterator<Item = (Timestamp, &MemberId)> {
        self.unanswered.iter().map(|(since, owner)| (*since, owner))
    }

    pub(crate) fn remove(&mut self, owner: &MemberId) -> Option<T> {
        self.mark_answered(owner);
        let fetch = self.by_owner.remove(owner)?;
        self.unindex(owner, &fetch.stage);
        Some(fetch.wanted)
    }

    pub(crate) fn get_mut(&mut self, owner: &str) -> Option<&mut T> {
        Some(&mut self.by_owner.get_mut(owner)?.wanted)
    }

    pub(crate) fn get(&self, owner: &str) -> Option<&T> {
        Some(&self.by_owner.get(owner)?.wanted)
    }

    pub(crate) fn sender(&self, owner: &MemberId) -> Option<&MemberId> {
        self.by_owner.get(owner)?.sender.as_ref()
    }

    /// Returns whether a fetch has tried every way of finding its content.
    pub(crate) fn is_exhausted(&self, owner: &MemberId) -> bool {
        self.by_owner.get(owner).is_some_and(Fetch::is_exhausted)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.by_owner.values().map(|fetch| &fetch.wanted)
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.waiting.first().map(|(at, _)| *at)
    }

    fn set_stage(&mut self, owner: &MemberId, stage: Stage) {
        let fetch = self.by_owner.get_mut(owner).expect("the fetch is running");
        let previous = std::mem::replace(&mut fetch.stage, stage.clone());
        self.unindex(owner, &previous);
        if let Stage::Waiting(at) = stage {
            self.waiting.insert((at, owner.clone()));
        } else {
            let owners = self.by_stage.entry(stage).or_default();
            owners.insert(owner.clone());
        }
    }

    fn unindex(&mut self, owner: &MemberId, stage: &Stage) {
        if let Stage::Waiting(at) = stage {
            self.waiting.remove(&(*at, owner.clone()));
        } else if let Some(owners) = self.by_stage.get_mut(stage) {
            owners.remove(owner);
            if owners.is_empty() {
                self.by_stage.remove(stage);
            }
        }
    }

    fn owners(&self, stage: &Stage) -> impl Iterator<Item = &MemberId> + use<'_, T> {
        self.by_stage.get(stage).into_iter().flatten()
    }

    fn owners_to_vec(&self, stage: &Stage) -> Vec<MemberId> {
        self.owners(stage).cloned().collect()
    }
}

// Retrying.
impl<T: Wanted> Fetcher<T> {
    /// Schedules a retry for everything that a request hasn't delivered, and returns the owners.
    pub(crate) fn handle_miss(
        &mut self,
        context: &mut MembershipContext,
        request: RequestId,
        peer: &MemberId,
        cause: MissCause,
    ) -> Vec<MemberId> {
        let silent = (cause != MissCause::NotInReply).then_some(peer);
        let owners = self.retry(context, &Stage::Requested(request), silent);
        for owner in owners.iter().filter(|_| silent.is_none()) {
            self.mark_answered(owner);
        }
        // After a partition, most connections could be dead, and each would take a stall timeout to
        // rule out. The sender has just been heard from.
        if cause == MissCause::Delayed && !context.swim.prober().is_slow() {
            for owner in &owners {
                let fetch = &self.by_owner[owner];
                if let Some(sender) = fetch.sender.clone().filter(|_| fetch.misses < POLLS_MAX) {
                    self.set_stage(owner, Stage::Dial(sender));
                }
            }
        }
        owners
    }

    /// Counts a miss for the fetches in `stage`, which share one jitter so that they stay batched.
    fn retry(
        &mut self,
        context: &mut MembershipContext,
        stage: &Stage,
        silent: Option<&MemberId>,
    ) -> Vec<MemberId> {
        let owners = self.owners_to_vec(stage);
        if owners.is_empty() {
            return owners;
        }
        let jitter = Jitter::draw(&mut context.rng, 50..=150);
        for owner in &owners {
            let fetch = self.by_owner.get_mut(owner).expect("the fetch is running");
            fetch.misses += 1;
            fetch.sender.take_if(|sender| Some(&*sender) == silent);
            let factor = match fetch.misses.checked_sub(POLLS_MAX) {
                None => 1 + fetch.misses / 4,
                Some(backoffs) => 4 << backoffs.min(10),
            };
            let at = context.now + jitter.apply((RETRY_DELAY * factor).min(RETRY_DELAY_MAX));
            fetch.poll_at = at;
            self.set_stage(owner, Stage::Waiting(at));
        }
        owners
    }

    /// Decides whom to ask next for each fetch whose delay has passed.
    pub(crate) fn wake(&mut self, context: &mut MembershipContext) {
        let mut random = None;
        while let Some((at, owner)) = self.waiting.first().cloned()
            && at <= context.now
        {
            let Fetch { sender, misses, .. } = &self.by_owner[&owner];
            let is_even = misses.is_multiple_of(2);
            let stage = match *misses {
                ..POLLS_MAX => sender.clone().filter(|_| is_even).map(Stage::Sender),
                _ if is_even && context.is_live(&owner) => Some(Stage::Dial(owner.clone())),
                _ if is_even && sender.is_some() => sender.clone().map(Stage::Dial),
                _ => {
                    let random = random.get_or_insert_with(|| context.random_live(1).pop());
                    random.clone().map(Stage::Dial)
                }
            };
            self.set_stage(&owner, stage.unwrap_or(Stage::AnyConnected));
        }
    }
}

// Sending.
impl<T: Wanted> Fetcher<T> {
    /// Sends the requests that are due, keeping at most one in flight per member.
    pub(crate) fn send_requests(&mut self, context: &mut MembershipContext, joins: &JoinLinks<'_>) {
        self.wake(context);
        // Each pass may hand fetches on to a later one.
        for stage in self.stages(|it| matches!(it, Stage::Sender(_))) {
            self.serve(context, &stage, joins);
        }
        for stage in self.stages(|it| matches!(it, Stage::Dial(_))) {
            self.serve(context, &stage, joins);
        }
        if self.by_stage.contains_key(&Stage::AnyConnected) {
            self.serve(context, &Stage::AnyConnected, joins);
        }
    }

    fn stages(&self, is_wanted: fn(&Stage) -> bool) -> Vec<Stage> {
        let stages = self.by_stage.keys().filter(|it| is_wanted(it));
        stages.cloned().collect()
    }

    fn serve(&mut self, context: &mut MembershipContext, stage: &Stage, joins: &JoinLinks<'_>) {
        match stage {
            Stage::Sender(peer) | Stage::Dial(peer)
                if joins.contains_key(peer) && !context.requests.is_delayed(T::OWNER, peer) =>
            {
                self.ask_contact(context, stage, peer, joins[peer]);
            }
            Stage::Sender(peer) => self.ask_sender(context, stage, peer),
            Stage::Dial(peer) => self.dial(context, stage, peer),
            Stage::AnyConnected => self.poll(context, joins),
            Stage::Waiting(_) | Stage::Requested(_) | Stage::Delivered => {}
        }
    }

    /// Asks a contact point that we're joining through, which a joiner can't reach in any other way.
    fn ask_contact(
        &mut self,
        context: &mut MembershipContext,
        stage: &Stage,
        contact: &MemberId,
        link: LinkId,
    ) {
        if T::IS_SERVED_TO_JOINERS && !context.requests.has_on(T::OWNER, link) {
            self.send(stage, contact, |body| {
                context.request_on(link, T::OWNER, body)
            });
        } else if !T::IS_SERVED_TO_JOINERS && context.links.is_connected(contact) {
            self.ask(context, stage, contact);
        }
    }

    fn ask_sender(&mut self, context: &mut MembershipContext, stage: &Stage, sender: &MemberId) {
        let is_responsive = !context.requests.is_delayed(T::OWNER, sender);
        if is_responsive && context.links.is_connected(sender) {
            return self.ask(context, stage, sender);
        }
        for owner in self.owners_to_vec(stage) {
            let Fetch {
                poll_at,
                is_announced,
                ..
            } = self.by_owner[&owner];
            // Gossiped content can't spread until those who heard from the owner have fetched it.
            let stage = if is_responsive && owner == *sender && !is_announced {
                Stage::Dial(owner.clone())
            } else if context.now < poll_at {
                Stage::Waiting(poll_at)
            } else {
                Stage::AnyConnected
            };
            self.set_stage(&owner, stage);
        }
    }

    fn dial(&mut self, context: &mut MembershipContext, stage: &Stage, peer: &MemberId) {
        if !context.is_live(peer) || context.requests.is_delayed(T::OWNER, peer) {
            self.retry(context, stage, Some(peer));
        } else if !context.should_defer_dial(peer) {
            self.ask(context, stage, peer);
        }
    }

    /// Asks a random connected member. If there is none, only one member is dialed at a time, so the
    /// fetches that pile up during a slow handshake share its connection. A joiner dials nobody,
    /// since members would refuse it.
    fn poll(&mut self, context: &mut MembershipContext, joins: &JoinLinks<'_>) {
        let stage = &Stage::AnyConnected;
        let members = context.links.members().map(|(_, peer)| peer);
        let contacts = joins.keys().copied().filter(|_| T::IS_SERVED_TO_JOINERS);
        let requests = &context.requests;
        let peers = members.chain(contacts);
        let peers: Vec<_> = peers
            .filter(|peer| !requests.is_delayed(T::OWNER, peer))
            .collect();
        let free = peers
            .iter()
            .filter(|peer| requests.has_slot(T::OWNER, peer, T::REQUESTS_MAX));
        if let Some(peer) = free.choose(&mut context.rng).map(|peer| (*peer).clone()) {
            match joins.get(&peer) {
                Some(link) => self.ask_contact(context, stage, &peer, *link),
                None => self.ask(context, stage, &peer),
            }
        } else if peers.is_empty() && joins.is_empty() && !requests.is_dialing(T::OWNER) {
            let owners = self.owners_to_vec(stage);
            let sender = owners.iter().find_map(|owner| self.sender(owner)).cloned();
            let Some(peer) = sender.or_else(|| context.random_live(1).pop()) else {
                self.retry(context, stage, None);
                return;
            };
            self.dial(context, stage, &peer);
        }
    }

    fn ask(&mut self, context: &mut MembershipContext, stage: &Stage, peer: &MemberId) {
        if context.requests.has_slot(T::OWNER, peer, T::REQUESTS_MAX) {
            self.send(stage, peer, |body| {
                context.request(peer, T::OWNER, body, context.deadline())
            });
        }
    }

    /// Sends one request for the fetches in `stage`. The peer's own fetch goes first, so that no
    /// number of other records can delay its refutation.
    fn send(&mut self, stage: &Stage, peer: &MemberId, send: impl FnOnce(Request) -> RequestId) {
        let own = self.by_stage[stage].get(peer);
        let others = self.owners(stage).filter(|owner| *owner != peer);
        let batch: Vec<_> = (own.into_iter().chain(others))
            .take(T::BATCH_LEN_MAX)
            .map(|owner| (owner, &self.by_owner[owner].wanted))
            .collect();
        let request = send(T::request(&batch));
        let owners: Vec<_> = batch.into_iter().map(|(owner, _)| owner.clone()).collect();
        for owner in &owners {
            self.set_stage(owner, Stage::Requested(request));
        }
    }
}

#[cfg(test)]
mod tests;
