//! A program that works only where the majority of its cluster is. A simulated network cuts one of
//! three members off.
//!
//! ```sh
//! cargo run --example majority
//! ```

use std::error::Error;
use std::time::Duration;

use phalanx::{Node, QuorumStatus, simulation};
use tokio::time::{Instant, sleep};

type BoxError = Box<dyn Error + Send + Sync>;

/// The time that the previous owner of a job needs to notice that it has lost the job.
const TAKEOVER_DELAY: Duration = Duration::from_secs(5);

/// Works whenever this node is with the majority.
async fn run(node: Node) -> Result<(), BoxError> {
    let id = node.local().id().clone();
    let mut quorum = node.watch_quorum();
    loop {
        quorum
            .wait_for(|now| *now == QuorumStatus::Majority)
            .await?;
        println!("{id} begins");
        tokio::select! {
            biased;
            cut_off = quorum.wait_for(|now| *now == QuorumStatus::Minority) => {
                cut_off?;
            }
            () = work(&node) => {}
        }
        println!("{id} stops");
    }
}

async fn work(node: &Node) {
    let mut owner_since = None;
    loop {
        // After a pause of the process, this check fails before any work is done.
        let has_majority = node.quorum() == QuorumStatus::Majority;
        let view = node.live();
        let owner = view.owner("nightly-report").map(|member| member.id());
        if !has_majority || owner != Some(node.local().id()) {
            owner_since = None;
        } else if owner_since.get_or_insert_with(Instant::now).elapsed() >= TAKEOVER_DELAY {
            // Do one step of the job.
        }
        sleep(Duration::from_millis(100)).await;
    }
}

fn main() {
    simulation::for_each_seed([1], async |network| {
        for id in ["1", "2", "3"] {
            let node = network.node(id).voters(["1", "2", "3"]);
            tokio::spawn(run(node.start().await?));
        }
        sleep(Duration::from_secs(10)).await;
        println!("3 is cut off");
        let cut = network.partition(&[&["1", "2"], &["3"]]);
        sleep(Duration::from_secs(10)).await;
        println!("3 is back");
        network.remove_rule(cut);
        sleep(Duration::from_secs(20)).await;
        Ok(())
    });
}
