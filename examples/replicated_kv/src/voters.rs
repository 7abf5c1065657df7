//! Keeps Raft's voters in sync with the Phalanx membership.
//!
//! Every live member becomes a voter and remains one until it leaves. Dead members keep their vote,
//! since they are expected to restart with their log intact. If every crash shrank the quorum, two
//! separate groups could each end up with a majority.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::rt::WatchReceiver;
use openraft::{ChangeMembers, EmptyNode};
use phalanx::{MemberId, MemberState, Node};
use tokio::time::{sleep, timeout};

use crate::{BoxError, Raft, RaftNodeId};

/// The timeout for a membership change, including the time a new member needs to catch up on the
/// data.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to reconcile when no events arrive, in case the last change failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Reconciles the voters with the membership whenever this node is the leader, until the node
/// stops.
///
/// Events only trigger a fresh comparison, so missing an event does no harm.
pub(crate) async fn reconcile_loop(node: Node, raft: Raft, id: RaftNodeId) {
    let mut events = node.events();
    let mut metrics = raft.server_metrics();
    loop {
        tokio::select! {
            event = events.next() => if event.is_none() { return },
            changed = metrics.changed() => if changed.is_err() { return },
            () = sleep(RETRY_INTERVAL) => {}
        }
        // Base every decision on one snapshot. Raft publishes each kind of metrics separately, so
        // after a restart one kind may show this node as leader while another still lists no
        // voters.
        let server = metrics.borrow_and_update().clone();
        if server.current_leader != Some(id) {
            continue;
        }
        let voters = server.membership_config.voter_ids().collect();
        match timeout(CHANGE_TIMEOUT, reconcile(&node, &raft, voters)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => eprintln!("the voters stay as they are for now: {error}"),
            Err(_) => eprintln!("the voters stay as they are for now: no response in time"),
        }
    }
}

/// Promotes live members to voters, and removes voters that have left the cluster.
///
/// Changing one voter at a time lets openraft skip joint consensus, so an election can't leave a
/// change half done.
async fn reconcile(node: &Node, raft: &Raft, voters: BTreeSet<RaftNodeId>) -> Result<(), BoxError> {
    let live = node.live();
    let live = live.iter().map(|member| member.id().as_str().parse());
    for id in live.flatten().filter(|id| !voters.contains(id)) {
        // Let the new member catch up as a learner first, so the cluster never has to wait for a
        // lagging voter.
        raft.add_learner(id, EmptyNode {}, true).await?;
        let change = ChangeMembers::AddVoterIds([id].into());
        raft.change_membership(change, false).await?;
        eprintln!("{id} is a voter");
    }
    for id in voters {
        let member = node.member(&MemberId::new(&id.to_string())?);
        if member.is_some_and(|member| member.state() == MemberState::Left) {
            let change = ChangeMembers::RemoveVoters([id].into());
            raft.change_membership(change, false).await?;
            eprintln!("{id} is no longer a voter");
        }
    }
    Ok(())
}

pub(crate) fn voters(raft: &Raft) -> BTreeSet<RaftNodeId> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    metrics.membership_config.voter_ids().collect()
}
