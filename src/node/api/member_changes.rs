//! Turns successive live views into a stream of individual members coming and going.

use std::collections::VecDeque;
use std::sync::Arc;

use super::live_view::LiveViewReceiver;
use super::node::Node;
use phalanx_protocol::membership::{LiveChange, LiveMember, LiveView};

/// A member entering or leaving the [`LiveView`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The member is live and can be given work.
    Up(LiveMember),
    /// The member has died, left or started draining.
    Down(LiveMember),
}

/// Reports members as they come and go. Created by [`Node::member_changes`].
///
/// It doesn't keep the node running.
#[derive(Debug)]
pub struct MemberChanges {
    views: LiveViewReceiver,
    previous: Arc<LiveView>,
    pending: VecDeque<MemberChange>,
}

impl Node {
    /// Follows members as they come and go, starting with an [`Up`](MemberChange::Up) for every
    /// member that is already live, including this node.
    ///
    /// `Up` and `Down` alternate for each member, so a restart is reported as `Down` followed by
    /// `Up`. A slow reader may miss a brief absence, but always catches up with the current view.
    /// When the node stops, all remaining members go down and the stream ends.
    ///
    /// To follow metadata as well, use [`Node::watch`] with [`LiveView::changes_since`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) {
    /// use phalanx::MemberChange;
    ///
    /// let mut changes = node.member_changes();
    /// while let Some(change) = changes.next().await {
    ///     match change {
    ///         MemberChange::Up(member) => println!("{} is live", member.id()),
    ///         MemberChange::Down(member) => println!("{} is gone", member.id()),
    ///     }
    /// }
    /// # }
    /// # phalanx_node::doctest::with_leaving_node(example);
    /// ```
    #[doc(alias = "subscribe")]
    #[must_use]
    pub fn member_changes(&self) -> MemberChanges {
        MemberChanges {
            views: self.watch(),
            previous: Arc::default(),
            pending: VecDeque::new(),
        }
    }
}

impl MemberChanges {
    /// Waits for the next change. Returns `None` once the node has stopped, and [`Node::stopped`]
    /// then tells you why. This method is cancel-safe.
    pub async fn next(&mut self) -> Option<MemberChange> {
        while self.pending.is_empty() {
            self.views.changed().await.ok()?;
            let current = self.views.borrow_and_update();
            for change in current.changes_since(&self.previous) {
                let (down, up) = match change {
                    LiveChange::Added(member) => (None, Some(member)),
                    LiveChange::Removed(member) => (Some(member), None),
                    LiveChange::Restarted { previous, current } => (Some(previous), Some(current)),
                    LiveChange::Changed { .. } => continue,
                };
                self.pending.extend(down.cloned().map(MemberChange::Down));
                self.pending.extend(up.cloned().map(MemberChange::Up));
            }
            self.previous = current;
        }
        self.pending.pop_front()
    }
}
