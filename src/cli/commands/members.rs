//! `phalanx members` lists the members in a running node's view.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::{sleep, timeout};

use crate::client::{self, ClientArgs, ClientError};
use crate::term::escape;
use crate::term::exit::{CommandError, CommandResult};
use crate::term::output::{OutputFormat, columns, print_json, print_verbatim, print_warning};
use crate::term::terminal::{ProgressLine, colour_by_state};
use phalanx_admin::{
    DiagnosisView, MemberView, MetadataView, PeerConnectivityView, ProblemView, SuspicionView,
    TopologyView,
};
use phalanx_common::escape_line;
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_node::ProblemCode;
use phalanx_protocol::QuorumStatus;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How many times to poll while the quorum status is unknown. Nodes probe the voters about once a
/// second.
const QUORUM_POLLS: u32 = 10;
/// The maximum width of the metadata column, in characters.
const METADATA_LEN_MAX: usize = 60;

#[derive(Debug, clap::Args)]
pub(crate) struct MembersArgs {
    /// Wait until a member is alive, suspect, dead, left or unknown (repeatable).
    #[arg(long, value_name = "ID=STATE", value_delimiter = ',')]
    until: Vec<MemberWaitCondition>,
    /// How long to wait before exiting with 1.
    #[arg(long, value_name = "DURATION", default_value = "60s", alias = "timeout", value_parser = phalanx_config::parse_duration)]
    within: Duration,
    /// Filter by state: alive, suspect, dead or left.
    #[arg(long, value_name = "STATE", value_delimiter = ',', alias = "status", value_parser = parse_state)]
    state: Vec<MemberState>,
    /// Filter by metadata (repeatable; all must match).
    #[arg(long, value_name = "KEY=VALUE", alias = "tag", value_parser = parse_entry)]
    metadata: Vec<(String, String)>,
    #[command(flatten)]
    target: ClientArgs,
}

/// A condition passed to `--until`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct MemberWaitCondition {
    id: MemberId,
    /// The state to wait for, or `None` to wait until the member is unknown.
    state: Option<MemberState>,
}

pub(crate) fn run(args: &MembersArgs) -> CommandResult {
    client::block_on(async {
        let mut missing = "the node has not responded".to_owned();
        let is_met = match timeout(args.within, wait(args, &mut missing)).await {
            Ok(waited) => waited.map(|()| true)?,
            Err(_) => false,
        };
        let shown = show(args).await;
        if shown.is_ok() {
            warn_if_cut_off(&args.target).await;
        }
        if is_met {
            return shown;
        }
        let waited = args.within.as_secs_f64();
        let mut error = CommandError::failed(format!("timed out after {waited} s: {missing}"));
        if let Err(unshown) = shown {
            error.reports.extend(unshown.reports);
        }
        Err(error)
    })
}

/// An entry of `/members` that preserves any fields and states added by a newer node.
#[derive(Deserialize, Serialize)]
struct JsonMember {
    id: String,
    state: String,
    #[serde(flatten)]
    other_fields: Map<String, Value>,
    #[serde(skip_deserializing)]
    metadata: Option<BTreeMap<String, String>>,
}

/// Prints the members that match the filters.
async fn show(args: &MembersArgs) -> CommandResult {
    let target = &args.target;
    if target.format == OutputFormat::Json {
        let mut members: Vec<JsonMember> = client::get_for_output(target, "/members").await?;
        let mut metadata = matching_metadata(args, |view| (view.member, view.values)).await?;
        members.retain_mut(|member| {
            member.metadata = metadata.remove(&member.id);
            args.selects(&member.state, member.metadata.is_some())
        });
        return print_json(&members);
    }
    let mut topology = settled_topology(target).await?;
    let cell = |view: MetadataView| (escape_line(&view.member), entries(&view));
    let metadata = matching_metadata(args, cell).await?;
    topology
        .members
        .retain(|member| args.selects(member.state.as_str(), metadata.contains_key(&member.id)));
    let table = table(&topology, &metadata);
    print_verbatim(&format!(
        "{}\n{}{table}",
        topology.cluster,
        quorum_line(&topology)
    ))
}

/// Warns that the list may be stale, since a node that is cut off can take minutes to notice that
/// each member is unreachable. The list has already been printed, so a failed request is ignored.
async fn warn_if_cut_off(target: &ClientArgs) {
    let is_cut_off = |problem: &ProblemView| problem.code == ProblemCode::CutOff.as_str();
    if let Ok(diagnosis) = client::get::<DiagnosisView>(&target.admin, "/problems").await
        && diagnosis.problems.iter().any(is_cut_off)
    {
        print_warning("this node may be cut off, so other members' states may be out of date");
    }
}

/// Fetches the metadata that matches `--metadata`, retaining only the id and the part that `keep`
/// returns. A user who may not read metadata gets none, unless the filter depends on it.
async fn matching_metadata<T>(
    args: &MembersArgs,
    keep: impl Fn(MetadataView) -> (String, T),
) -> Result<BTreeMap<String, T>, ClientError> {
    let mut kept = BTreeMap::new();
    let fetched = client::for_each_metadata(&args.target.admin, None, |view| {
        let has_entry = |(key, value): &(String, String)| view.values.get(key) == Some(value);
        if args.metadata.iter().all(has_entry) {
            let (id, part) = keep(view);
            kept.insert(id, part);
        }
    })
    .await;
    match fetched {
        Err(error) if !(error.is_forbidden() && args.metadata.is_empty()) => Err(error),
        _ => Ok(kept),
    }
}

/// Fetches the topology, waiting briefly if the node doesn't know its quorum status yet.
pub(super) async fn settled_topology(target: &ClientArgs) -> Result<TopologyView, ClientError> {
    for _ in 0..QUORUM_POLLS {
        let topology: TopologyView = client::get_for_output(target, "/topology").await?;
        if topology
            .quorum
            .as_ref()
            .is_none_or(|it| it.status != QuorumStatus::Unknown)
        {
            return Ok(topology);
        }
        sleep(POLL_INTERVAL).await;
    }
    client::get_for_output(target, "/topology").await
}

impl MembersArgs {
    /// Returns whether a member matches the filters.
    fn selects(&self, state: &str, has_matching_metadata: bool) -> bool {
        (self.state.is_empty() || self.state.iter().any(|it| it.as_str() == state))
            && (self.metadata.is_empty() || has_matching_metadata)
    }
}

fn parse_state(text: &str) -> Result<MemberState, &'static str> {
    use MemberState::{Alive, Dead, Left, Suspect};
    let mut states = [Alive, Suspect, Dead, Left].into_iter();
    states
        .find(|state| state.as_str() == text)
        .ok_or("expected alive, suspect, dead or left")
}

fn parse_entry(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Waits until the node is ready and every `--until` condition holds, updating `missing` with the
/// conditions that are still unmet.
///
/// Failed requests are retried, since the node may still be starting.
async fn wait(args: &MembersArgs, missing: &mut String) -> Result<(), ClientError> {
    let mut progress = ProgressLine::default();
    while !args.until.is_empty() {
        *missing = match unmet(args).await {
            Ok(unmet) if unmet.is_empty() => break,
            Ok(unmet) => unmet,
            Err(error) if error.is_permanent() => return Err(error),
            Err(error) if error.is_unavailable() => "the node is not ready".to_owned(),
            Err(error) => error.to_string(),
        };
        progress.update(&format!("waiting: {missing}"));
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Describes the unmet conditions, or returns an empty string if there are none.
async fn unmet(args: &MembersArgs) -> Result<String, ClientError> {
    let seen: Vec<MemberView> = client::get(&args.target.admin, "/members").await?;
    let seen = seen.iter().map(|it| (it.id.as_str(), it.state)).collect();
    let unmet = args
        .until
        .iter()
        .filter_map(|wanted| wanted.unmet(&seen))
        .collect::<Vec<_>>()
        .join(", ");
    if unmet.is_empty() {
        // Also wait for readiness, since a node lists itself even before it has joined.
        client::probe(&args.target.admin, Method::GET, "/ready").await?;
    }
    Ok(unmet)
}

impl MemberWaitCondition {
    /// Describes the mismatch if the member isn't in the expected state.
    fn unmet(&self, seen: &BTreeMap<&str, MemberState>) -> Option<String> {
        let state = seen.get(self.id.as_str()).copied();
        let word = |state: Option<MemberState>| state.map_or("unknown", MemberState::as_str);
        (state != self.state).then(|| {
            let wanted = word(self.state);
            let seen = word(state);
            format!("member {} is {seen}, not {wanted}", self.id)
        })
    }
}

impl FromStr for MemberWaitCondition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Split at the last `=`, since an id may contain one.
        let (id, state) = text.rsplit_once('=').ok_or("expected ID=STATE")?;
        let id = MemberId::new(id).map_err(|error| error.to_string())?;
        let found = parse_state(state).ok();
        if found.is_none() && state != "unknown" {
            return Err("state must be alive, suspect, dead, left or unknown".to_owned());
        }
        Ok(Self { id, state: found })
    }
}

/// Formats the quorum status line, which is empty if the node doesn't track quorum.
fn quorum_line(topology: &TopologyView) -> String {
    topology
        .quorum
        .iter()
        .map(|quorum| format!("{quorum}\n"))
        .collect()
}

/// Formats a table of the members, including this node's probe results for each.
fn table(topology: &TopologyView, metadata: &BTreeMap<String, String>) -> String {
    let metadata_of = |member: &MemberView| metadata.get(&member.id).cloned().unwrap_or_default();
    let links: BTreeMap<_, _> = topology.links.iter().map(|it| (&it.member, it)).collect();
    let suspicions: BTreeMap<_, _> = topology
        .suspicions
        .iter()
        .map(|it| (&it.member, it))
        .collect();
    let has_metadata = topology
        .members
        .iter()
        .any(|member| !metadata_of(member).is_empty());
    let members = topology.members.iter();
    let mut pairs = topology.members.array_windows();
    let has_protocols = pairs.any(|[a, b]| a.protocol != b.protocol);
    let rows = members.clone().map(|member| {
        let link = links.get(&member.id).copied();
        let mut row = vec![
            member.id.clone(),
            member.role.to_string(),
            member.state.to_string(),
            member.since.to_string(),
            member.address.to_string(),
            link.and_then(round_trip).unwrap_or_else(|| "-".to_owned()),
            link.and_then(loss).unwrap_or_else(|| "-".to_owned()),
        ];
        row.extend(has_protocols.then(|| member.protocol.to_string()));
        row.extend(has_metadata.then(|| metadata_of(member)));
        row.push(note(member, suspicions.get(&member.id).copied()));
        row
    });
    let mut header = vec![
        "id",
        "role",
        "state",
        "since",
        "address",
        "round trip",
        "lost",
    ];
    header.extend(has_protocols.then_some("protocol"));
    header.extend(has_metadata.then_some("metadata"));
    header.push("");
    let table = columns(header, rows);
    colour_by_state(&table, members.map(|member| member.state))
}

/// Formats the latest round-trip time in milliseconds, if any probe has been acked.
fn round_trip(link: &PeerConnectivityView) -> Option<String> {
    let micros = link.probes.as_ref()?.round_trip_micros?;
    Some(format!("{}.{} ms", micros / 1_000, micros % 1_000 / 100))
}

/// Formats the number of lost probes, if any probe has completed.
fn loss(link: &PeerConnectivityView) -> Option<String> {
    let stats = link.probes.as_ref()?;
    Some(format!("{} of {}", stats.lost, stats.probes))
}

/// Formats a member's metadata as `key=value,key=value`.
fn entries(metadata: &MetadataView) -> String {
    let texts = metadata
        .values
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    let binary = metadata.binary.keys().map(|key| format!("{key}=(binary)"));
    escape::clipped(
        &texts.chain(binary).collect::<Vec<_>>().join(","),
        METADATA_LEN_MAX,
    )
}

/// Returns the most important note about a member.
fn note(member: &MemberView, suspicion: Option<&SuspicionView>) -> String {
    if let Some(suspicion) = suspicion {
        return format!("suspected by {}", suspicion.by.join(", "));
    }
    let note = match member {
        MemberView { is_self: true, .. } => "this node",
        MemberView {
            death: Some(death), ..
        } => &death.text,
        MemberView {
            udp_unreachable: true,
            ..
        } => "not reachable over UDP",
        MemberView { udp: false, .. } => "no UDP",
        _ => "",
    };
    note.to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn table_shows_protocols_only_if_they_differ() {
        let table = |protocols: [u8; 2]| {
            let member = |protocol| {
                json!({
                    "id": "a", "self": false, "role": "broker", "state": "alive",
                    "since": "2026-01-01T00:00:00Z",
                    "address": "10.0.0.1:1", "generation": 1, "incarnation": 0,
                    "protocol": protocol, "udp": true, "udp_unreachable": false,
                })
            };
            let topology = json!({
                "observer": "a", "cluster": { "name": "blue" }, "tls": false,
                "members": protocols.map(member),
                "links": [], "suspicions": [],
            });
            let topology = serde_json::from_value(topology).unwrap();
            table(&topology, &BTreeMap::new()).to_lowercase()
        };
        assert!(!table([7, 7]).contains("protocol"));
        let mixed = table([7, 8]);
        let lines: Vec<_> = mixed.lines().collect();
        assert!(lines[0].contains("protocol"), "{mixed}");
        assert!(
            lines[1].contains(" 7") && lines[2].contains(" 8"),
            "{mixed}"
        );
    }

    #[test]
    fn until_flag_parses_member_id_and_state() {
        let wanted = |text: &str| text.parse::<MemberWaitCondition>();
        let dead = wanted("a=2=dead").unwrap();
        assert_eq!(
            (dead.id.as_str(), dead.state),
            ("a=2", Some(MemberState::Dead))
        );
        assert_eq!(wanted("2=unknown").unwrap().state, None);
        for wrong in ["2", "2=", "=dead", "2=Dead", "2=gone"] {
            assert!(wanted(wrong).is_err(), "{wrong} should be rejected");
        }
    }
}
