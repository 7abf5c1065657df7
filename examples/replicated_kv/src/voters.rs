//! Raft's voters. Each live member becomes a voter, and stays one until it leaves. A dead member
//! stays a voter, because its process restarts with its log. If each crash made the majority
//! smaller, two groups of members could each have one.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::{ChangeMembers, EmptyNode};
use phalanx::{MemberId, MemberState, Node};
use tokio::time::{sleep, timeout};

use crate::{BoxError, Raft, RaftNodeId};

/// The longest time for a change. A new member also receives all data in this time.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause until the next comparison if there is no event, because the last change may have
/// failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// While this node leads, adapts Raft's voters to Phalanx's members, until the node ends. An event
/// only causes a comparison with the present members, so no harm is done if one is lost.
pub(crate) async fn reconcile_loop(node: Node, raft: Raft, id: RaftNodeId) {
    let mut events = node.events();
    let mut metrics = raft.server_metrics();
    loop {
        tokio::select! {
            event = events.next() => if event.is_none() { return },
            changed = metrics.changed() => if changed.is_err() { return },
            () = sleep(RETRY_INTERVAL) => {}
        }
        // Raft publishes each kind of metrics separately. After a restart, one kind can name this
        // node as the leader while another has no voters yet. So one snapshot decides everything.
        let server = metrics.borrow_and_update().clone();
        if server.current_leader != Some(id) {
            continue;
        }
        let membership = server.membership_config.membership();
        let is_joint = membership.get_joint_config().len() > 1;
        let voters = server.membership_config.voter_ids().collect();
        let change = async {
            if is_joint {
                finish_change(&raft).await
            } else {
                reconcile(&node, &raft, voters).await
            }
        };
        match timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => eprintln!("the voters stay as they are for now: {error}"),
            Err(_) => eprintln!("the voters stay as they are for now: no response in time"),
        }
    }
}

/// Finishes a change that was interrupted between its two steps, for example by a new election.
/// Until then, Raft needs a majority of the previous voters too, and the new ones seem to be done.
async fn finish_change(raft: &Raft) -> Result<(), BoxError> {
    let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
    raft.change_membership(nobody, false).await?;
    Ok(())
}

/// Adds the live members that have no vote yet, and removes the voters that have left.
async fn reconcile(node: &Node, raft: &Raft, voters: BTreeSet<RaftNodeId>) -> Result<(), BoxError> {
    let live = node.live();
    let live = live.iter().map(|member| member.id().as_str().parse());
    for id in live.flatten().filter(|id| !voters.contains(id)) {
        // A new member receives the data of the others before it votes. Otherwise, its vote could
        // delay them.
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

/// Returns the ids of the present voters.
pub(crate) fn voters(raft: &Raft) -> BTreeSet<RaftNodeId> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow();
    metrics.membership_config.voter_ids().collect()
}
