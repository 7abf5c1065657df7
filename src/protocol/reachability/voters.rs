//! Decides which voters count, if any.
//!
//! A node with three or more configured voters counts those. Any other node *follows* a list while
//! most of the voters on it declare that list in their own records, so one misconfigured process
//! can't impose a list, and a list doesn't outlive its voters' settings. A record only has room for
//! the list's length and hash, but that is enough to count a majority.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::MembershipContext;
use crate::interface::MembershipOptions;
use crate::local_member::voter_list_digest;
use phalanx_gossip::member::{MemberId, MemberRecord, VoterListDigest};

/// The voters that keep a node from being connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SilentVoters {
    /// The silent voters, as far as the node knows their ids.
    pub ids: Vec<MemberId>,
    /// The total number of voters.
    pub len: usize,
    /// Whether the list is in the node's own settings, rather than followed.
    pub is_configured: bool,
}

/// The voters on one list.
#[derive(Debug)]
pub(super) struct VoterList {
    len: usize,
    /// A followed list lacks the voters that this node has yet to learn of.
    ids: BTreeSet<MemberId>,
    /// How many of the voters currently declare this list.
    declarations: usize,
}

impl VoterList {
    pub(super) const fn ids(&self) -> &BTreeSet<MemberId> {
        &self.ids
    }

    /// Returns whether most voters answer. This node always answers itself.
    pub(super) fn has_majority(
        &self,
        context: &MembershipContext,
        answers: impl Fn(&MemberId) -> bool,
    ) -> bool {
        let silent = self.silent(context, answers).count();
        2 * (self.ids.len() - silent) > self.len
    }

    /// Returns the other voters that don't answer.
    pub(super) fn silent<'a>(
        &'a self,
        context: &MembershipContext,
        answers: impl Fn(&MemberId) -> bool,
    ) -> impl Iterator<Item = &'a MemberId> {
        let own = &context.options.local.id;
        self.ids.iter().filter(move |id| *id != own && !answers(id))
    }
}

#[derive(Debug)]
pub(super) struct Voters {
    configured: Option<VoterList>,
    /// The list that each voter last declared. Those of the followed list outlast the voters'
    /// tombstones, since a partition can too.
    declarations: BTreeMap<MemberId, VoterListDigest>,
    declared: BTreeMap<VoterListDigest, VoterList>,
    followed: Option<VoterListDigest>,
}

impl Voters {
    pub(super) fn new(options: &MembershipOptions) -> Self {
        let configured = voter_list_digest(&options.voters).map(|digest| VoterList {
            len: digest.len.into(),
            ids: options.voters.iter().cloned().collect(),
            declarations: 0,
        });
        Self {
            configured,
            declarations: BTreeMap::new(),
            declared: BTreeMap::new(),
            followed: None,
        }
    }

    /// Notes which list a member's record declares, if the member is on that list.
    pub(super) fn handle_record(&mut self, context: &MembershipContext, record: &MemberRecord) {
        let declared = record.voters.filter(|it| it.is_voter).map(|it| it.list);
        if self.configured.is_some() || self.declarations.get(&record.id) == declared.as_ref() {
            return;
        }
        self.withdraw(&record.id);
        if let Some(digest) = declared {
            self.declarations.insert(record.id.clone(), digest);
            let list = self.declared.entry(digest).or_insert_with(|| VoterList {
                len: digest.len.into(),
                ids: BTreeSet::new(),
                declarations: 0,
            });
            list.ids.insert(record.id.clone());
            list.declarations += 1;
        }
        self.choose(context);
    }

    /// Completes a declared list from a `Voters` frame. While the voters are being restarted with
    /// other settings, that is how a new process learns of those that no longer declare the list.
    pub(super) fn handle_ids(&mut self, ids: &[MemberId]) {
        if let Some(list) = voter_list_digest(ids).and_then(|it| self.declared.get_mut(&it)) {
            list.ids = ids.iter().cloned().collect();
        }
    }

    /// Handles an operator's request to forget a member.
    pub(super) fn forget(&mut self, context: &MembershipContext, id: &MemberId) {
        self.withdraw(id);
        self.choose(context);
    }

    pub(super) fn handle_expired(&mut self, id: &MemberId) {
        if !self.is_followed(id) {
            self.withdraw(id);
        }
    }

    /// Chooses the list to follow. If several qualify, as when new voters replace the old ones all
    /// at once, the current list is kept unless only another one has a live majority.
    pub(super) fn choose(&mut self, context: &MembershipContext) {
        let lists = self.declared.iter();
        let qualified = lists.filter(|(_, list)| 2 * list.declarations > list.len);
        let best = qualified.max_by_key(|(digest, list)| {
            let is_running = list.has_majority(context, |id| context.is_live(id));
            (is_running, self.followed == Some(**digest))
        });
        self.followed = best.map(|(digest, _)| *digest);
    }

    fn withdraw(&mut self, id: &MemberId) {
        if let Some(digest) = self.declarations.remove(id)
            && let Some(list) = self.declared.get_mut(&digest)
        {
            list.declarations -= 1;
            if list.declarations == 0 {
                self.declared.remove(&digest);
            }
        }
    }

    /// Returns the voters that decide whether this node is connected.
    pub(super) fn deciding(&self) -> Option<&VoterList> {
        let followed = || self.declared.get(&self.followed?);
        self.configured.as_ref().or_else(followed)
    }

    pub(super) const fn followed(&self) -> Option<VoterListDigest> {
        self.followed
    }

    /// Returns whether a member's declaration is among those that this node follows.
    pub(super) fn is_followed(&self, id: &MemberId) -> bool {
        self.followed.is_some() && self.declarations.get(id) == self.followed.as_ref()
    }

    /// Describes the deciding voters that don't answer, or returns `None` if no voters decide.
    pub(super) fn describe_silent(
        &self,
        context: &MembershipContext,
        answers: impl Fn(&MemberId) -> bool,
    ) -> Option<SilentVoters> {
        let list = self.deciding()?;
        Some(SilentVoters {
            ids: list.silent(context, answers).cloned().collect(),
            len: list.len,
            is_configured: self.configured.is_some(),
        })
    }
}
