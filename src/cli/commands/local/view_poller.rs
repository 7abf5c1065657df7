//! Polls each node independently, so that a frozen node can't hold up the rest of the table.

use std::time::Duration;

use hyper::Uri;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::plan::{LocalClusterPlan, LocalNodePlan};
use super::view_matrix::{MemberStateMatrix, MemberStates, fetch_states};

/// The minimum delay between polls with `--check`, which limits the precision of its timings.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How often the table is refreshed.
pub(super) const DRAW_INTERVAL: Duration = Duration::from_millis(500);

/// How long a silent node's last view stays in the table while the other nodes respond quickly.
const VIEW_TTL_MIN: Duration = Duration::from_secs(2);

/// Keeps each node's latest view, with at most one request in flight per node.
pub(super) struct ViewPoller {
    admins: Vec<Uri>,
    views: Vec<Option<PolledView>>,
    requests: JoinSet<(usize, Option<PolledView>)>,
}

#[derive(Clone)]
struct PolledView {
    states: MemberStates,
    received_at: Instant,
    latency: Duration,
}

impl ViewPoller {
    pub(super) fn start(plan: &LocalClusterPlan) -> Self {
        let mut poller = Self {
            admins: plan.nodes.iter().map(LocalNodePlan::admin_url).collect(),
            views: vec![None; plan.nodes.len()],
            requests: JoinSet::new(),
        };
        for node in 0..plan.nodes.len() {
            poller.request(node);
        }
        poller
    }

    /// Returns the latest views without waiting, and schedules the next requests.
    pub(super) fn refresh(&mut self) -> MemberStateMatrix {
        while let Some(finished) = self.requests.try_join_next() {
            let (node, view) = finished.expect("polling should not panic");
            self.views[node] = view;
            self.request(node);
        }
        expire(&mut self.views, Instant::now());
        let states = |view: &Option<PolledView>| Some(view.as_ref()?.states.clone());
        MemberStateMatrix(self.views.iter().map(states).collect())
    }

    /// Queries a node in time for the next refresh, or later if it has been slow to respond.
    fn request(&mut self, node: usize) {
        let admin = self.admins[node].clone();
        let latency = self.views[node].as_ref().map(|view| view.latency);
        let delay = latency
            .unwrap_or_default()
            .clamp(DRAW_INTERVAL / 2, DRAW_INTERVAL * 2);
        self.requests.spawn(async move {
            sleep(delay).await;
            let sent_at = Instant::now();
            let view = fetch_states(&admin).await.map(|states| PolledView {
                states,
                received_at: Instant::now(),
                latency: sent_at.elapsed(),
            });
            (node, view)
        });
    }
}

/// Discards outdated views. They last longer on a busy machine, where rows would otherwise flicker.
fn expire(views: &mut [Option<PolledView>], now: Instant) {
    let slowest = views.iter().flatten().map(|view| view.latency).max();
    let ttl = VIEW_TTL_MIN.max(slowest.unwrap_or_default() * 10);
    for view in views {
        view.take_if(|view| now > view.received_at + ttl);
    }
}

/// Returns how long `--check` should wait before polling again. Slow responses mean that the nodes
/// are short of CPU, which polling makes worse.
pub(super) fn poll_delay(polled_at: Instant) -> Duration {
    polled_at.elapsed().clamp(CHECK_INTERVAL, DRAW_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_view_expires_unless_cluster_is_slow() {
        let start = Instant::now();
        let now = start + Duration::from_millis(2_500);
        let view = |received_at, millis| {
            Some(PolledView {
                states: MemberStates::new(),
                received_at,
                latency: Duration::from_millis(millis),
            })
        };
        for (peer_latency, is_kept) in [(5, false), (500, true)] {
            let mut views = [view(start, 5), view(now, peer_latency)];
            expire(&mut views, now);
            assert_eq!(views.map(|view| view.is_some()), [is_kept, true]);
        }
    }
}
