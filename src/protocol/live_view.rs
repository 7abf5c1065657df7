//! Snapshots of the members available for work, and key ownership among them.

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::{slice, vec};

use serde::Serialize;

use crate::membership::Membership;
use crate::ranking::{Rank, highest, rank};
use phalanx_gossip::member::{Generation, Lifecycle, MemberId, Metadata, Role};
use phalanx_gossip::swim::Member;
use phalanx_gossip::wire::hash::short_hash;

thread_local! {
    static METADATA_READS: Cell<u64> = const { Cell::new(0) };
}

/// A snapshot of the members available for work, sorted by id.
///
/// A member is included, whether it's the local node or a peer, as long as:
///
/// * It is alive or suspect. Suspects usually recover quickly, so leaving them out would just move
///   their work away and back again.
/// * It isn't draining and hasn't left.
/// * Any metadata that it joined with has arrived, so that filters won't overlook it. This also
///   applies after a restart, since its role may have changed. Later updates, including a first
///   key, never remove a member: the old metadata is used until the new version arrives.
///
/// Nodes may briefly disagree after a failure, but their views soon converge.
///
/// A `LiveView` is immutable. Take a fresh one whenever you need to make a decision, and use it
/// throughout so that you get consistent answers.
///
/// # Which member owns a key
///
/// [`LiveView::owner`] uses rendezvous hashing (D. G. Thaler and C. V. Ravishankar, *Using
/// Name-Based Mappings to Increase Hit Rates*, IEEE/ACM Transactions on Networking 6(1), 1998),
/// which computes a weight for every member and assigns the key to the member with the highest
/// weight. A new member takes an equal share of keys from each existing member, and when a member
/// leaves or dies, only its own keys move.
///
/// Ownership depends only on the member ids and the key's bytes. The algorithm is stable across
/// releases, and `docs/reference/key-ranking.md` specifies it so that you can reimplement it in
/// other languages.
///
/// # Examples
///
/// ```no_run
/// # use phalanx_protocol as phalanx;
/// # async fn example(live: &phalanx::LiveView) -> Result<(), Box<dyn std::error::Error>> {
/// let stores = live.with("role", "store");
/// let owner = stores.owner("user/17").ok_or("no store is live")?;
/// println!("member {} has the user", owner.id());
/// # Ok(())
/// # }
/// ```
#[doc(alias = "hash ring")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct LiveView {
    members: Vec<LiveMember>,
}

/// A member in a [`LiveView`].
///
/// A member serializes as a struct with the fields `id`, `generation`, `addr`, `role` and
/// `metadata`. A view serializes as a sequence of members.
///
/// # Examples
///
/// ```no_run
/// # use phalanx_protocol as phalanx;
/// # async fn example(live: &phalanx::LiveView) -> Result<(), Box<dyn std::error::Error>> {
/// for member in live {
///     let port = member.get("http-port").unwrap_or("80");
///     println!("{} serves HTTP at port {port}", member.addr().ip());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LiveMember {
    id: MemberId,
    #[serde(skip)]
    id_hash: u64,
    generation: Generation,
    addr: SocketAddr,
    role: Role,
    metadata: Arc<Metadata>,
}

impl LiveView {
    /// Takes a snapshot of a node's current view.
    #[doc(hidden)]
    #[must_use]
    pub fn new(membership: &Membership) -> Self {
        let none = Arc::default();
        let mut members: Vec<_> = membership
            .members()
            .filter_map(|member| LiveMember::new(membership, member, &none))
            .collect();
        members.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        Self { members }
    }

    /// Brings one member up to date and returns whether it changed. The view is only copied if
    /// someone else holds it.
    #[doc(hidden)]
    pub fn refresh(self: &mut Arc<Self>, membership: &Membership, id: &MemberId) -> bool {
        let member = membership.member(id);
        let live = member.and_then(|it| LiveMember::new(membership, it, &Arc::default()));
        match (self.members.binary_search_by(|it| it.id.cmp(id)), live) {
            (Ok(at), Some(live)) if self.members[at] != live => {
                Arc::make_mut(self).members[at] = live;
            }
            (Ok(at), None) => drop(Arc::make_mut(self).members.remove(at)),
            (Err(at), Some(live)) => Arc::make_mut(self).members.insert(at, live),
            _ => return false,
        }
        true
    }

    /// Returns an iterator over the members, sorted by id.
    pub fn iter(&self) -> slice::Iter<'_, LiveMember> {
        self.members.iter()
    }

    /// Returns the number of members in the view, which normally includes the local node.
    #[must_use]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns `true` if the view contains no members.
    ///
    /// Since the local node counts as a member, an unfiltered view is only empty if the node is
    /// draining or has stopped, and no other member is available.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Looks up a member by id, given as a [`MemberId`] or a string.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use phalanx_protocol as phalanx;
    /// # async fn example(live: &phalanx::LiveView) -> Result<(), Box<dyn std::error::Error>> {
    /// let is_live = live.get("2").is_some();
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn get(&self, id: &(impl AsRef<str> + ?Sized)) -> Option<&LiveMember> {
        let at = self
            .members
            .binary_search_by(|member| member.id.as_str().cmp(id.as_ref()));
        at.ok().map(|at| &self.members[at])
    }

    /// Returns a new view containing only the members whose metadata maps `key` to `value`.
    ///
    /// This is useful for choosing members by role, zone or version.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use phalanx_protocol as phalanx;
    /// # async fn example(live: &phalanx::LiveView) -> Result<(), Box<dyn std::error::Error>> {
    /// let owner = live.with("role", "store").owner("user/17").cloned();
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "tags")]
    #[doc(alias = "labels")]
    #[doc(alias = "role")]
    #[doc(alias = "zone")]
    #[doc(alias = "discover")]
    #[must_use]
    pub fn with(&self, key: &str, value: &str) -> Self {
        self.filter(|member| member.metadata().get(key) == Some(value.as_bytes()))
    }

    /// Returns a new view containing only the members for which `keep` returns `true`.
    ///
    /// Call [`owner`](LiveView::owner) on the result to distribute keys over a subset of the
    /// cluster, such as the members that offer a particular service.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use phalanx_protocol as phalanx;
    /// # async fn example(live: &phalanx::LiveView) -> Result<(), Box<dyn std::error::Error>> {
    /// let servers = live.filter(|member| member.get("http-port").is_some());
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn filter(&self, mut keep: impl FnMut(&LiveMember) -> bool) -> Self {
        let kept = self.iter().filter(|member| keep(member));
        Self {
            members: kept.cloned().collect(),
        }
    }

    /// Returns the member that owns `key`, or `None` if the view is empty.
    ///
    /// Nodes that see the same members will pick the same owner. See [the
    /// algorithm](LiveView#which-member-owns-a-key) for details.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use phalanx_protocol as phalanx;
    /// # async fn example(live: &phalanx::LiveView) -> Result<(), Box<dyn std::error::Error>> {
    /// let owner = live.owner("user/17").ok_or("no member is live")?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "leader")]
    #[doc(alias = "consistent hashing")]
    #[doc(alias = "rendezvous")]
    #[doc(alias = "shard")]
    #[must_use]
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&LiveMember> {
        let key = short_hash(key.as_ref());
        self.iter().max_by_key(|member| member.rank(key))
    }

    /// Returns up to `count` members that should hold copies of `key`, in order of preference.
    ///
    /// The first is the key's owner, and the second will take over if the owner leaves or dies. If
    /// the view has fewer than `count` members, all of them are returned.
    ///
    /// **This only suits data that can be reloaded**, such as a cache. Even a restart changes a
    /// key's owners, so a majority of them may have missed an acknowledged write. To replicate data
    /// that must not be lost, use a [`Placement`](crate::Placement).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use phalanx_protocol as phalanx;
    /// # async fn example(live: &phalanx::LiveView) -> Result<(), Box<dyn std::error::Error>> {
    /// for replica in live.owners("user/17", 3) {
    ///     println!("member {} caches a copy", replica.id());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "replicas")]
    #[must_use]
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&LiveMember> {
        let key = short_hash(key.as_ref());
        highest(self.iter().map(|member| (member.rank(key), member)), count)
    }
}

impl<'a> IntoIterator for &'a LiveView {
    type Item = &'a LiveMember;
    type IntoIter = slice::Iter<'a, LiveMember>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl IntoIterator for LiveView {
    type Item = LiveMember;
    type IntoIter = vec::IntoIter<LiveMember>;

    fn into_iter(self) -> Self::IntoIter {
        self.members.into_iter()
    }
}

impl LiveMember {
    fn new(membership: &Membership, member: &Member, none: &Arc<Metadata>) -> Option<Self> {
        let record = member.record();
        let is_active = member.state().is_live() && record.lifecycle == Lifecycle::Active;
        if !is_active || membership.metadata.is_awaited(&record.id) {
            return None;
        }
        let metadata = membership.metadata(&record.id);
        let metadata = metadata.map_or(none, |metadata| &metadata.entries);
        Some(Self {
            id: record.id.clone(),
            id_hash: member.id_hash(),
            generation: record.generation,
            addr: record.addr,
            role: record.role,
            metadata: Arc::clone(metadata),
        })
    }

    /// Returns the member's id, which you can use to send it messages.
    #[must_use]
    pub const fn id(&self) -> &MemberId {
        &self.id
    }

    /// Returns the member's generation.
    ///
    /// The generation increases whenever the member restarts or changes address, so a different
    /// value means it may have lost its in-memory state.
    #[must_use]
    pub const fn generation(&self) -> Generation {
        self.generation
    }

    /// Returns the address the member uses for cluster traffic.
    ///
    /// To advertise ports for your own services, publish them as metadata.
    #[must_use]
    pub const fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns whether the member is a broker or a gateway.
    ///
    /// # Examples
    ///
    /// Gateways own keys like any other member unless you filter them out:
    ///
    /// ```no_run
    /// # mod phalanx { pub use {phalanx_gossip::member as members, phalanx_protocol::*}; }
    /// # fn example(live: &phalanx::LiveView) {
    /// use phalanx::members::Role;
    ///
    /// let brokers = live.filter(|member| member.role() == Role::Broker);
    /// let owner = brokers.owner("user/17");
    /// # }
    /// ```
    #[must_use]
    pub const fn role(&self) -> Role {
        self.role
    }

    /// Returns the metadata value for `key`, or `None` if it is missing or isn't valid UTF-8.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        str::from_utf8(self.metadata().get(key)?).ok()
    }

    /// Returns all of the member's metadata, including binary values.
    #[must_use]
    pub fn metadata(&self) -> &Metadata {
        METADATA_READS.set(METADATA_READS.get().wrapping_add(1));
        &self.metadata
    }

    /// Returns how often this thread has read a member's metadata, which shows whether an
    /// application's filter depends on it.
    pub(crate) fn metadata_reads() -> u64 {
        METADATA_READS.get()
    }

    /// Ranks this member for a hashed key. The highest-ranked member owns the key.
    pub(crate) fn rank(&self, key: u64) -> Rank<'_> {
        rank(&self.id, self.id_hash, key)
    }
}

/// Lets you pass a member to functions that accept an id.
impl AsRef<str> for LiveMember {
    fn as_ref(&self) -> &str {
        self.id.as_str()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::tests::{NOW, add_member, node, record};
    use phalanx_gossip::member::{MemberRecord, MetadataDigest, MetadataVersion};

    fn view(ids: impl IntoIterator<Item = String>) -> LiveView {
        let mut node = node(None);
        for id in ids {
            add_member(&mut node, &record(&id, 2, 1));
        }
        LiveView::new(&node)
    }

    fn ids<'a>(members: impl IntoIterator<Item = &'a LiveMember>) -> Vec<&'a str> {
        members
            .into_iter()
            .map(|member| member.id.as_str())
            .collect()
    }

    /// These vectors were generated in Python, to check that other implementations can reproduce
    /// the results.
    #[test]
    fn rendezvous_hashing_matches_test_vectors() {
        let view = view(["2", "3"].map(String::from));
        let rows: [(&[u8], [u64; 3], [&str; 3]); 6] = [
            (
                b"apple",
                [
                    0x5dc1_008d_6fed_a772,
                    0xcce0_1b30_551c_214d,
                    0x0c11_767b_944c_8b29,
                ],
                ["2", "1", "3"],
            ),
            (
                b"banana",
                [
                    0xbf36_d50e_d3cb_6303,
                    0x842c_074f_fb03_c4dd,
                    0xb6bc_b265_7580_6893,
                ],
                ["1", "3", "2"],
            ),
            (
                b"cherry",
                [
                    0xcf1a_5ae2_79e1_4345,
                    0x87d4_eeb2_9b41_c9b4,
                    0x8282_575b_2bf0_84c7,
                ],
                ["1", "2", "3"],
            ),
            (
                b"",
                [
                    0x56f4_d563_56c2_7c3c,
                    0xd43a_bb75_29b6_91c6,
                    0xd201_c966_60cc_0d70,
                ],
                ["2", "3", "1"],
            ),
            (
                &[0, 255],
                [
                    0xc737_c849_ed2b_7d6c,
                    0x5b64_7a2d_676a_ba50,
                    0x2d75_20a0_acfb_2b37,
                ],
                ["1", "2", "3"],
            ),
            (
                "Käse".as_bytes(),
                [
                    0x63bf_dd47_de09_7a6b,
                    0x3085_e5af_5a72_c009,
                    0xbace_f885_b032_99ac,
                ],
                ["3", "1", "2"],
            ),
        ];
        for (key, weights, owners) in rows {
            let found = view.iter().map(|member| member.rank(short_hash(key)).0);
            assert!(
                found.eq(weights),
                "the weights for {key:?} should be {weights:x?}"
            );
            assert_eq!(ids(view.owners(key, 3)), owners, "key {key:?}");
            assert_eq!(ids(view.owners(key, 2)), owners[..2]);
            assert_eq!(
                view.owner(key).map(LiveMember::id),
                Some(view.owners(key, 9)[0].id())
            );
        }
        assert!(view.owners("apple", 0).is_empty());
        assert_eq!(LiveView::default().owner("apple"), None);
    }

    #[test]
    fn rendezvous_tie_goes_to_lowest_id() {
        let mut view = view(["2", "3"].map(String::from));
        for member in &mut view.members {
            member.id_hash = 7;
        }
        assert_eq!(ids(view.owners("apple", 3)), ["1", "2", "3"]);
        assert_eq!(view.owner("apple").unwrap().id.as_str(), "1");
    }

    #[test]
    fn rendezvous_hashing_is_balanced_and_stable() {
        const KEYS: u32 = 20_000;
        let name = |n| format!("node-{n}");
        // Member 1 is the local node.
        let nine = view((2..10).map(name));
        let ten = view((2..11).map(name));
        let newcomer = name(10);
        let mut owned: BTreeMap<&str, u32> = BTreeMap::new();
        let mut seconds: BTreeMap<&str, u32> = BTreeMap::new();
        for key in 0..KEYS {
            let key = key.to_string();
            let [owner, second] = ten.owners(&key, 2)[..] else {
                panic!("key {key} should have two owners");
            };
            *owned.entry(owner.id.as_str()).or_default() += 1;
            let before = nine.owner(&key).unwrap();
            if owner.id.as_str() == newcomer {
                *seconds.entry(second.id.as_str()).or_default() += 1;
                assert_eq!(
                    before.id, second.id,
                    "key {key} should fall to its second owner"
                );
            } else {
                assert_eq!(before.id, owner.id, "key {key} should keep its owner");
            }
        }
        // Allow six standard deviations from a uniform distribution.
        let is_fair = |count: u32, keys: u32, members: u32| {
            let mean = keys / members;
            count.abs_diff(mean).pow(2) <= 36 * mean
        };
        assert_eq!((owned.len(), seconds.len()), (10, 9));
        assert!(
            owned.values().all(|count| is_fair(*count, KEYS, 10)),
            "keys should be spread evenly: {owned:?}"
        );
        let moved = owned[newcomer.as_str()];
        assert!(
            seconds.values().all(|count| is_fair(*count, moved, 9)),
            "keys should be spread evenly: {seconds:?}"
        );
    }

    #[test]
    fn live_view_excludes_unavailable_members() {
        const UNFETCHED: MetadataVersion = MetadataVersion {
            version: 1,
            digest: Some(MetadataDigest([1; 16])),
        };
        type Mutation = fn(&mut MemberRecord);
        let rows: [(&str, Mutation, bool); 5] = [
            ("it is active", |_| {}, true),
            (
                "it is draining",
                |record| record.lifecycle = Lifecycle::Draining,
                false,
            ),
            (
                "its first key has not arrived",
                |record| record.metadata = UNFETCHED,
                true,
            ),
            (
                "it restarted with metadata that has not arrived",
                |record| (record.generation, record.metadata) = (Generation::new(2), UNFETCHED),
                false,
            ),
            (
                "it has left",
                |record| record.lifecycle = Lifecycle::Left,
                false,
            ),
        ];
        for (what, change, is_live) in rows {
            let mut node = node(None);
            let mut record = record("2", 2, 1);
            add_member(&mut node, &record);
            change(&mut record);
            record.incarnation = record.incarnation.next().unwrap();
            add_member(&mut node, &record);
            let view = LiveView::new(&node);
            assert_eq!(view.get(&record.id).is_some(), is_live, "{what}");
            assert_eq!(view.len(), 1 + usize::from(is_live), "{what}");
        }
    }

    #[test]
    fn live_view_finds_members_by_id_and_metadata() {
        let mut node = node(None);
        add_member(&mut node, &record("2", 2, 1));
        for (key, value) in [("role", &b"api"[..]), ("raw", &[255])] {
            node.set_metadata(NOW, key, Some(value.to_vec())).unwrap();
        }
        let view = LiveView::new(&node);
        assert_eq!(ids(&view.with("role", "api")), ["1"]);
        assert_eq!(ids(&view.with("role", "")), [""; 0]);
        let others = view.filter(|member| member.get("role").is_none());
        assert_eq!(ids(&others), ["2"]);
        assert_eq!(
            others.owner("any").map(LiveMember::id),
            Some(&others.members[0].id)
        );
        let own = view.get(node.local().id()).unwrap();
        assert_eq!((own.get("role"), own.get("raw")), (Some("api"), None));
        assert_eq!(own.metadata().get("raw"), Some(&[255][..]));
        assert_eq!(own.addr(), node.local().record().addr);
    }

    #[test]
    fn draining_persists_across_record_updates() {
        let mut node = node(None);
        node.drain(NOW);
        node.drain(NOW);
        assert_eq!(LiveView::new(&node), LiveView::default());
        node.set_metadata(NOW, "role", Some(b"api".to_vec()))
            .unwrap();
        assert_eq!(node.local().record().lifecycle, Lifecycle::Draining);
    }
}
