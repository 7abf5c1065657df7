//! Refuses scenarios that would take too much time or memory to plan.
//!
//! A short file can stand for a lot of work, because repetitions, groups and node sets multiply
//! each other. The limits therefore apply to totals over the whole scenario.

use std::time::Duration;

use serde::Serialize;
use serde_json::{Value as Json, json};

use super::error::ScenarioLineError;
use super::fault::{FaultSpec, LateStartSpec, ReaddressSpec, RollingRestartSpec};
use super::node_table::NodeTable;
use super::scenario::Scenario;
use super::selector::NodeSelector;
use super::timeline::TimelineEntry;
use crate::model::rng::SimRng;
use phalanx_common::HumanDuration;

pub(super) const NODES_MAX: u64 = 10_000;
const RUN_YEARS_MAX: u32 = 10;
/// Longer names would produce certificate chains that every node refuses.
pub(super) const AUTHORITY_LEN_MAX: usize = 1_024;
const FAULTS_MAX: u128 = 200_000;
/// Applies to each `inject` entry.
const DATAGRAMS_MAX: u128 = 100_000;
const NODE_SELECTIONS_MAX: u128 = 5_000_000;
const TIMELINE_SIZE_MAX: u128 = 256 << 20;
const SETTINGS_VARIANTS_MAX: u128 = 2_000;
const SETTINGS_SIZE_MAX: u128 = 16 << 20;
/// Even a short pattern can be slow to compile, so the settings' size is no bound on the work.
const PATTERNS_MAX: usize = 5_000;

/// Checks a run's length, whether the file sets it or not.
pub(crate) fn check_run_length(length: Duration) -> Result<(), String> {
    if length > HumanDuration::YEAR * RUN_YEARS_MAX {
        return Err(format!(
            "the run would last {}, but the limit is {RUN_YEARS_MAX} years; set a shorter `duration`",
            HumanDuration(length)
        ));
    }
    Ok(())
}

/// Checks how many common name patterns have been compiled for groups and restarts.
pub(crate) fn check_pattern_count(count: usize) -> Result<(), String> {
    if count > PATTERNS_MAX {
        return Err(format!(
            "the settings add up to more than {PATTERNS_MAX} commonName rules over all groups and \
             restarts; use fewer rules"
        ));
    }
    Ok(())
}

/// Checks the cost of loading each group's settings, both alone and with each restart's `config`.
pub(super) fn check_groups(scenario: &Scenario) -> Result<(), String> {
    let nodes = &scenario.nodes;
    let groups = nodes.groups.len().max(1) as u128;
    let layers = 1 + scenario.restart_configs().count() as u128;
    let configured = nodes.groups.iter().filter(|it| it.config.is_some()).count() as u128;
    if (1 + configured) * layers > SETTINGS_VARIANTS_MAX {
        return Err(format!(
            "groups and restarts combine into more than {SETTINGS_VARIANTS_MAX} sets of settings; \
             give fewer of them a `config`"
        ));
    }
    let inherited = memory_of(&(&nodes.config, &nodes.certificate, &nodes.contacts));
    let own: u128 = nodes.groups.iter().map(|it| memory_of(&it.config)).sum();
    let restarts: u128 = scenario.restart_configs().map(memory_of).sum();
    if (inherited * groups + own) * layers + restarts * groups > SETTINGS_SIZE_MAX {
        return Err(format!(
            "the settings add up to more than {} MiB over all groups and restarts; use fewer \
             groups, or shorten `config`",
            SETTINGS_SIZE_MAX >> 20
        ));
    }
    Ok(())
}

/// Checks the cost of expanding the timeline and the expectations, whose selectors must be valid.
pub(super) fn check_expansion(
    scenario: &Scenario,
    node_table: &NodeTable,
) -> Result<(), ScenarioLineError> {
    let mut totals = Totals::default();
    for entry in &scenario.timeline {
        let added = totals.add_entry(entry, scenario.duration.0, node_table);
        added.map_err(|message| (entry.line, message))?;
    }
    for (line, set) in scenario.expect.clone().selectors_mut() {
        let added = totals.add_selections(set.broad_terms() as u128, node_table.len().into());
        added.map_err(|message| (line, message))?;
    }
    Ok(())
}

#[derive(Default)]
struct Totals {
    faults: u128,
    selections: u128,
    size: u128,
}

impl Totals {
    fn add_entry(
        &mut self,
        entry: &TimelineEntry,
        duration: Duration,
        node_table: &NodeTable,
    ) -> Result<(), String> {
        let occurrences = entry.occurrences_max(duration);
        // An entry that never starts is still validated.
        let copies = occurrences.clamp(1, FAULTS_MAX + 1);
        self.add_faults(copies)?;

        let mut fault = entry.what.clone();
        let sets = fault.selectors_mut();
        let terms: usize = sets.iter().map(|set| set.broad_terms()).sum();
        let terms = terms.max(fault.spans_cluster().into());
        self.add_selections(copies * terms as u128, node_table.len().into())?;

        let count = |set: &NodeSelector| {
            let nodes = node_table.select(set, &mut SimRng::new(1, "validation"));
            nodes.len().max(1) as u128
        };
        let faults = match &fault {
            FaultSpec::Certificate(change) => copies * count(&change.nodes),
            FaultSpec::Start(LateStartSpec { jitter, .. }) if jitter.is_zero() => copies,
            FaultSpec::Readdress(ReaddressSpec { node: nodes, .. })
            | FaultSpec::RollingRestart(RollingRestartSpec { nodes, .. })
            | FaultSpec::Start(LateStartSpec { nodes, .. }) => copies * count(nodes),
            FaultSpec::MajoritiesRing(nodes) => {
                // Each node gets a group of its own.
                self.add_selections(copies * count(nodes), count(nodes) / 2)?;
                copies
            }
            FaultSpec::Inject(inject) if copies * u128::from(inject.count) > DATAGRAMS_MAX => {
                return Err(format!(
                    "this entry sends more than {DATAGRAMS_MAX} datagrams to a node; lower `count` \
                     or repeat it less often"
                ));
            }
            _ => copies,
        };
        self.add_faults(faults - copies)?;

        self.size += match &fault {
            FaultSpec::Certificate(change) => faults * memory_of(&change.certificate),
            _ => 0,
        } + copies * memory_of(&fault);
        if self.size > TIMELINE_SIZE_MAX {
            return Err(format!(
                "the timeline expands to more than {} MiB; shorten this entry or repeat it less often",
                TIMELINE_SIZE_MAX >> 20
            ));
        }
        Ok(())
    }

    fn add_faults(&mut self, faults: u128) -> Result<(), String> {
        self.faults += faults;
        if self.faults > FAULTS_MAX {
            return Err(format!(
                "the timeline expands to more than {FAULTS_MAX} faults; repeat them less often"
            ));
        }
        Ok(())
    }

    fn add_selections(&mut self, times: u128, nodes: u128) -> Result<(), String> {
        self.selections += times * nodes;
        if self.selections > NODE_SELECTIONS_MAX {
            return Err(format!(
                "faults and expectations select nodes more than {NODE_SELECTIONS_MAX} times; use \
                 fewer nodes or fewer faults"
            ));
        }
        Ok(())
    }
}

/// Estimates the memory that a part of a scenario takes up, in bytes.
fn memory_of(part: &impl Serialize) -> u128 {
    fn size(value: &Json) -> usize {
        let contents = match value {
            Json::Array(items) => items.iter().map(size).sum(),
            Json::Null => return 0,
            Json::Object(entries) => entries.iter().map(|(key, it)| key.len() + size(it)).sum(),
            Json::String(text) => text.len(),
            Json::Bool(_) | Json::Number(_) => 0,
        };
        64 + contents
    }
    size(&json!(part)) as u128
}
