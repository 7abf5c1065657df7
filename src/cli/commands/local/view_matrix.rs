//! [`MemberStateMatrix`]: how the nodes see each other at one moment.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::plan::LocalClusterPlan;
use crate::client::{self, parse_admin_url};
use crate::term::output::columns;
use phalanx_admin::MemberView;
use phalanx_gossip::member::MemberState;

/// The states of the members, by observer and member id. `None` marks an observer that does not
/// respond.
pub(super) struct MemberStateMatrix(Vec<Option<BTreeMap<String, MemberState>>>);

impl MemberStateMatrix {
    /// Queries all nodes concurrently.
    pub(super) async fn fetch(plan: &LocalClusterPlan) -> Self {
        let mut requests = JoinSet::new();
        for (index, node) in plan.nodes.iter().enumerate() {
            let base = parse_admin_url(&node.admin.to_string()).expect("it is host and port");
            requests.spawn(async move {
                let members: Option<Vec<MemberView>> = client::get(&base, "/members").await.ok();
                let states = |member: MemberView| (member.id, member.state);
                (
                    index,
                    members.map(|members| members.into_iter().map(states).collect()),
                )
            });
        }
        let seen: BTreeMap<usize, _> = requests.join_all().await.into_iter().collect();
        Self(seen.into_values().collect())
    }

    /// Returns the first node that does not see every node alive, if there is one.
    pub(super) fn first_unconverged(&self) -> Option<usize> {
        let sees_all = |seen: &BTreeMap<String, MemberState>| {
            (0..self.0.len())
                .map(|id| id.to_string())
                .all(|id| seen.get(&id) == Some(&MemberState::Alive))
        };
        self.0
            .iter()
            .position(|seen| !seen.as_ref().is_some_and(sees_all))
    }

    /// Returns a table with a row for each observer.
    pub(super) fn to_table(&self) -> String {
        let ids = 0..self.0.len();
        let header = ids.clone().map(|id| format!("sees {id}"));
        let rows = self.0.iter().enumerate().map(|(observer, seen)| {
            let states = ids.clone().map(|id| match seen {
                Some(seen) => match seen.get(&id.to_string()) {
                    Some(state) => state.to_string(),
                    None => "-".to_owned(),
                },
                None => "no response".to_owned(),
            });
            std::iter::once(observer.to_string())
                .chain(states)
                .collect::<Vec<_>>()
        });
        let header = std::iter::once("node".to_owned()).chain(header);
        columns(header.collect::<Vec<_>>(), rows)
    }

    /// Returns the same as JSON, without the nodes that do not respond.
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
    fn convergence_check_finds_first_disagreeing_node() {
        use MemberState::{Alive, Suspect};
        let row = |zero, one| {
            Some(BTreeMap::from([
                ("0".to_owned(), zero),
                ("1".to_owned(), one),
            ]))
        };
        let converged = MemberStateMatrix(vec![row(Alive, Alive), row(Alive, Alive)]);
        assert_eq!(converged.first_unconverged(), None);
        let suspecting = MemberStateMatrix(vec![row(Alive, Alive), row(Suspect, Alive)]);
        assert_eq!(suspecting.first_unconverged(), Some(1));
        assert!(suspecting.to_table().contains("suspect"));
        let unresponsive = MemberStateMatrix(vec![row(Alive, Alive), None]);
        assert_eq!(unresponsive.first_unconverged(), Some(1));
        assert!(unresponsive.to_table().contains("no response"));
    }
}
