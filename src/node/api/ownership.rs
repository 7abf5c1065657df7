//! Tells the application whether it may serve a key, and whether another member may have done so.

use super::node::Node;
use crate::state::ownership::Ownership;
use phalanx_protocol::LiveMember;

impl Node {
    /// Returns a number that changes whenever this node knows that another member may have served
    /// `key`, or `None` unless the node is [ready](Node::ready), [connected](Node::reachability)
    /// and the key's [owner](phalanx_protocol::LiveView::owner).
    ///
    /// Take the tenure before loading a value, store the two together, and only use the value while
    /// the tenure is unchanged. A key's tenure increases when the key comes back from another
    /// member, and all tenures increase with the [ownership epoch](Node::ownership_epoch).
    ///
    /// Members that call this method tell a joining or returning member that they have been serving
    /// without it. A member that serves and then stops while it can't reach this node, however
    /// briefly, may go unnoticed, so **cached values also need a lifetime**. A tenure isn't a fencing
    /// token either, since each node counts for itself and two members can briefly own the same key.
    ///
    /// After a pause, a cut-off or a wait to be connected during which the node met new members, the
    /// result stays `None` for about three seconds more while the remaining members arrive. It is
    /// also `None` if the node has heard of a new member but nobody has answered its requests for
    /// the details within `failure_timeout`, as happens when its TCP is blocked and its UDP isn't.
    ///
    /// This is cheap enough to call for every request. Only the first call takes a lock, and the
    /// result is correct even if the node has yet to notice that its process was paused.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) {
    /// # let cache = std::collections::HashMap::<&str, (u64, String)>::new();
    /// let Some(tenure) = node.tenure("user/17") else {
    ///     return println!("this node must not serve the key");
    /// };
    /// let hit = cache.get("user/17").filter(|(cached_in, _)| *cached_in == tenure);
    /// # let _ = hit;
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias("cache", "invalidate", "stale"))]
    #[must_use]
    pub fn tenure(&self, key: impl AsRef<[u8]>) -> Option<u64> {
        self.read_ownership(|it| {
            let local = it.local.as_ref()?;
            let returned = (it.departures).last_return(&it.view, local, key.as_ref(), |_| true)?;
            // Neither term ever decreases, so the sum changes whenever one of them does.
            Some(it.epoch + returned)
        })?
    }

    /// Like [`Node::tenure`], for keys that are divided among the members that `keep` accepts.
    ///
    /// `keep` may look at a member's id, role and metadata, and is also called with members' earlier
    /// entries to find out whether the key has been away. Only 64 distinct entries are kept per
    /// member, so if `keep` reads metadata, tenures can also change whenever a member has published
    /// 32 new values, such as its load. The result is `None` while new metadata can't be fetched from
    /// anybody.
    ///
    /// A node whose new metadata makes `keep` accept it should
    /// [wait for the change to propagate](Node::wait_metadata_propagated) before serving, since the
    /// previous owners go on serving its keys until then.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub use {phalanx_gossip::member as members, phalanx_node::*}; }
    /// # async fn example(node: phalanx::Node) {
    /// use phalanx::members::Role;
    ///
    /// let tenure = node.tenure_among("user/17", |member| member.role() == Role::Gateway);
    /// # let _ = tenure;
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[must_use]
    pub fn tenure_among(
        &self,
        key: impl AsRef<[u8]>,
        mut keep: impl FnMut(&LiveMember) -> bool,
    ) -> Option<u64> {
        self.read_ownership(|it| {
            let (departures, local, key) = (&it.departures, it.local.as_ref()?, key.as_ref());
            let departed = departures.last_return(&it.view, local, key, &mut keep)?;
            let changed = departures.last_return_by_metadata(local, key, keep);
            let tenure = it.epoch + it.metadata_epoch + departed.max(changed.unwrap_or(0));
            (!it.is_missing_metadata).then_some(tenure)
        })?
    }

    /// Returns a number that increases whenever this node knows that other members may have served
    /// without it, or `None` unless the node is [ready](Node::ready) and
    /// [connected](Node::reachability).
    ///
    /// The epoch changes after this node was paused or cut off, and when a member reports having
    /// served without it, which it does a moment after a join, a heal or a merge. Only members that
    /// have called this method or [`Node::tenure`] report that, so call it before every write as
    /// well as every read.
    ///
    /// The epoch ignores keys that move as other members come and go, so a sharded cache should use
    /// [`Node::tenure`], whose costs and limits also apply here.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) {
    /// # let (mut cache, mut cached_in) = (std::collections::HashMap::<u32, String>::new(), 0);
    /// let Some(epoch) = node.ownership_epoch() else {
    ///     return println!("not connected, so the request is rejected");
    /// };
    /// if epoch != cached_in {
    ///     cache.clear();
    ///     cached_in = epoch;
    /// }
    /// # let _ = cached_in;
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias = "declared_dead")]
    #[must_use]
    pub fn ownership_epoch(&self) -> Option<u64> {
        self.read_ownership(|it| it.epoch)
    }

    fn read_ownership<T>(&self, read: impl FnOnce(&Ownership) -> T) -> Option<T> {
        let shared = &self.shared;
        if !shared.ownership.is_started() {
            let core = shared.core();
            let (view, now) = (self.live(), shared.clock.now());
            shared.ownership.start(&core, view, &shared.suspension, now);
        }
        shared.ownership.read(&shared.clock, read)
    }
}
