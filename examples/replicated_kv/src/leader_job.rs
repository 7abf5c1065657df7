//! A background job that runs only on the leader.

use std::time::Duration;

use openraft::ReadPolicy;
use tokio::time::sleep;

use crate::{Raft, RaftNodeId};

const STEP_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the job whenever this node is the leader.
pub(crate) async fn run(raft: Raft, id: RaftNodeId) {
    let mut last = None;
    loop {
        // Succeeds only if a majority confirms that this node is still the leader.
        if let Ok(read) = raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            step(id, read.committed_leader_id().term, &mut last);
        }
        sleep(STEP_INTERVAL).await;
    }
}

/// Performs one step of the job.
///
/// Another member could become leader before the step finishes, so use `term` as a fencing token.
/// Send it with every write to an external system, and have that system reject any term lower than
/// the highest it has seen.
fn step(id: RaftNodeId, term: u64, last: &mut Option<u64>) {
    if last.replace(term) != Some(term) {
        eprintln!("{id} does the job from now on, in term {term}");
    }
}
