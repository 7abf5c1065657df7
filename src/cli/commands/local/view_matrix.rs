//! A snapshot of how the nodes see each other.

use std::collections::BTreeMap;

use hyper::Uri;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::plan::LocalClusterPlan;
use crate::client;
use crate::term::output::columns;
use phalanx_admin::MemberView;
use phalanx_gossip::member::MemberState;

/// How many member columns fit in an 80-character terminal.
const MEMBER_COLUMNS_MAX: usize = 7;
const STATES: [MemberState; 4] = [
    MemberState::Alive,
    MemberState::Suspect,
    MemberState::Dead,
    MemberState::Left,
];

/// One node's view, keyed by member id.
pub(super) type MemberStates = BTreeMap<String, MemberState>;

/// Returns a node's view, or `None` if it didn't respond.
pub(super) async fn fetch_states(admin: &Uri) -> Option<MemberStates> {
    let members: Vec<MemberView> = client::get(admin, "/members").await.ok()?;
    Some(members.into_iter().map(|it| (it.id, it.state)).collect())
}

/// Each node's view, or `None` if it didn't respond.
pub(super) struct MemberStateMatrix(pub(super) Vec<Option<MemberStates>>);

impl MemberStateMatrix {
    /// Queries all nodes concurrently.
    pub(super) async fn fetch(plan: &LocalClusterPlan) -> Self {
        let mut requests = JoinSet::new();
        for (index, node) in plan.nodes.iter().enumerate() {
            let admin = node.admin_url();
            requests.spawn(async move { (index, fetch_states(&admin).await) });
        }
        let seen: BTreeMap<usize, _> = requests.join_all().await.into_iter().collect();
        Self(seen.into_values().collect())
    }

    /// Returns how many nodes each node sees as alive, or zero if it didn't respond.
    pub(super) fn alive_counts(&self) -> impl Iterator<Item = usize> {
        let count = |seen: &MemberStates| {
            (0..self.0.len())
                .filter(|id| seen.get(&id.to_string()) == Some(&MemberState::Alive))
                .count()
        };
        self.0
            .iter()
            .map(move |seen| seen.as_ref().map_or(0, count))
    }

    /// Returns the node that sees the fewest nodes as alive, or `None` if every view is complete.
    pub(super) fn least_converged(&self) -> Option<usize> {
        let (alive, node) = self.alive_counts().zip(0..).min()?;
        (alive < self.0.len()).then_some(node)
    }

    /// Formats a table with one row per observer. If there are too many members for a column each,
    /// it shows a count per state instead.
    pub(super) fn to_table(&self) -> String {
        let ids: Vec<_> = (0..self.0.len()).map(|id| id.to_string()).collect();
        let has_member_columns = ids.len() <= MEMBER_COLUMNS_MAX;
        let titles: Vec<_> = if has_member_columns {
            ids.iter().map(|id| format!("sees {id}")).collect()
        } else {
            STATES.map(|state| format!("sees {state}")).into()
        };
        let cells = |seen: &MemberStates| -> Vec<String> {
            let state = |id| seen.get(id).map_or("-", |state| state.as_str()).to_owned();
            let count = |state| seen.values().filter(|it| **it == state).count().to_string();
            if has_member_columns {
                ids.iter().map(state).collect()
            } else {
                STATES.map(count).into()
            }
        };
        let rows = ids.iter().zip(&self.0).map(|(observer, seen)| {
            let cells = seen
                .as_ref()
                .map_or_else(|| vec!["no response".to_owned()], cells);
            [vec![observer.clone()], cells].concat()
        });
        columns([vec!["node".to_owned()], titles].concat(), rows)
    }

    /// Returns the matrix as JSON, omitting nodes that didn't respond.
    pub(super) fn to_json(&self) -> Value {
        let seen = self
            .0
            .iter()
            .enumerate()
            .filter_map(|(observer, seen)| Some((observer, seen.as_ref()?)));
        json!({ "sees": seen.collect::<BTreeMap<_, _>>() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn view_table_fits_80_columns() {
        for nodes in [1, MEMBER_COLUMNS_MAX, MEMBER_COLUMNS_MAX + 1, 100] {
            let seen = (0..nodes).map(|id| (id.to_string(), MemberState::Suspect));
            let mut views = vec![Some(seen.collect()); nodes];
            views[0] = None;
            let table = MemberStateMatrix(views).to_table();
            assert!(
                table.lines().all(|line| line.len() <= 80),
                "lines should fit in 80 columns:\n{table}"
            );
        }
    }

    #[test]
    fn convergence_check_finds_node_with_smallest_view() {
        use MemberState::{Alive, Suspect};
        let row = |zero, one| {
            Some(BTreeMap::from([
                ("0".to_owned(), zero),
                ("1".to_owned(), one),
            ]))
        };
        let converged = MemberStateMatrix(vec![row(Alive, Alive), row(Alive, Alive)]);
        assert_eq!(converged.least_converged(), None);
        let suspecting = MemberStateMatrix(vec![row(Alive, Alive), row(Suspect, Alive)]);
        assert_eq!(suspecting.least_converged(), Some(1));
        assert!(suspecting.to_table().contains("suspect"));
        let unresponsive = MemberStateMatrix(vec![row(Alive, Suspect), None]);
        assert_eq!(unresponsive.least_converged(), Some(1));
        assert!(unresponsive.to_table().contains("no response"));
    }
}
