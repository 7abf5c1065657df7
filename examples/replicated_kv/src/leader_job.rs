//! A job that only the leader does.

use std::time::Duration;

use tokio::time::sleep;

use crate::{Raft, RaftNodeId};

/// The time between two steps of the job.
const STEP_INTERVAL: Duration = Duration::from_millis(500);

/// Does the job whenever this node leads.
pub(crate) async fn run(raft: Raft, id: RaftNodeId) {
    let mut last = None;
    loop {
        // It succeeds only if a majority confirms that this node leads.
        // The log entry has the leader's term.
        if let Ok(Some(entry)) = raft.ensure_linearizable().await {
            step(id, entry.leader_id.term, &mut last);
        }
        sleep(STEP_INTERVAL).await;
    }
}

/// Another member may lead before the step is done. Therefore send the term with all changes
/// outside this program, and refuse terms there that are lower than the highest one so far.
fn step(id: RaftNodeId, term: u64, last: &mut Option<u64>) {
    if last.replace(term) != Some(term) {
        eprintln!("{id} does the job from now on, in term {term}");
    }
}
