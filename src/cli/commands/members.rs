//! `phalanx members`: shows the members that a running node sees.

use std::str::FromStr;
use std::time::Duration;

use hyper::Method;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::topology::{loss, round_trip};
use crate::cli::client::{self, ClientArgs, ClientError};
use crate::cli::term::exit::ExitStatus;
use crate::cli::term::output::{OutputFormat, columns, print_json};
use crate::cli::term::terminal::{ProgressLine, colour_by_state};
use phalanx_admin::{MemberView, TopologyView};
use phalanx_gossip::member::{MemberId, MemberState};

/// The interval at which the node is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Arguments of `phalanx members`.
#[derive(Debug, clap::Args)]
pub(crate) struct MembersArgs {
    /// Wait until the node sees this member as alive, suspect, dead, left or unknown. May be
    /// repeated.
    #[arg(long, value_name = "ID=STATE", value_delimiter = ',')]
    until: Vec<MemberCondition>,
    /// The longest time to wait. After it, the exit code is 1.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    within: u64,
    #[command(flatten)]
    target: ClientArgs,
}

/// A member, and the state to wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
struct MemberCondition {
    id: MemberId,
    /// The state, or `None` if the node must not know the member.
    state: Option<MemberState>,
}

/// Runs `phalanx members`.
pub(crate) fn run(args: &MembersArgs) -> ExitStatus {
    client::run(async {
        let mut missing = String::new();
        let within = Duration::from_secs(args.within);
        let is_met = match timeout(within, wait(args, &mut missing)).await {
            Ok(waited) => waited.map(|()| true)?,
            Err(_) => false,
        };
        if !is_met {
            eprintln!("error: after {} s, {missing}", args.within);
        }
        let shown = match args.target.format {
            OutputFormat::Human => client::show(&args.target, "/topology", human).await?,
            // The response is printed unchanged, because a newer node may have more fields.
            OutputFormat::Json => {
                print_json(&client::get_for_output::<Value>(&args.target, "/members").await?)
            }
        };
        Ok(if is_met {
            shown
        } else {
            ExitStatus::CheckFailed
        })
    })
}

/// Waits until the node is ready and sees all members as wanted. `missing` has the conditions that
/// are not met yet. A node that does not respond may still be starting, so the request is retried.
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

/// Returns the conditions that are not met yet.
async fn unmet(args: &MembersArgs) -> Result<String, ClientError> {
    let seen: Vec<MemberView> = client::get(&args.target.admin, "/members").await?;
    let unmet = args
        .until
        .iter()
        .filter_map(|wanted| wanted.unmet(&seen))
        .collect::<Vec<_>>()
        .join(", ");
    if unmet.is_empty() {
        // A node is in its own view before it has joined.
        client::probe(&args.target.admin, Method::GET, "/ready").await?;
    }
    Ok(unmet)
}

impl MemberCondition {
    /// Returns the wanted and the present state, if they differ.
    fn unmet(&self, seen: &[MemberView]) -> Option<String> {
        let member = seen.iter().find(|member| member.id == self.id.as_str());
        let state = member.map(|member| member.state);
        let word = |state: Option<MemberState>| state.map_or("unknown", MemberState::as_str);
        (state != self.state).then(|| {
            let wanted = word(self.state);
            let seen = word(state);
            format!("member {} is {seen}, not {wanted}", self.id)
        })
    }
}

impl FromStr for MemberCondition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        use MemberState::{Alive, Dead, Left, Suspect};
        // An id may contain `=`, but a state does not.
        let (id, state) = text.rsplit_once('=').ok_or("write it as ID=STATE")?;
        let id = MemberId::new(id).map_err(|error| error.to_string())?;
        let found = [Alive, Suspect, Dead, Left]
            .into_iter()
            .find(|one| one.as_str() == state);
        if found.is_none() && state != "unknown" {
            return Err("a state is alive, suspect, dead, left or unknown".to_owned());
        }
        Ok(Self { id, state: found })
    }
}

fn human(topology: &TopologyView) -> String {
    let cluster = &topology.cluster;
    let quorum = quorum_line(topology);
    format!("{cluster}\n{quorum}{}", table(topology))
}

/// Returns a line with the quorum status. It is empty if the node tracks no quorum.
pub(crate) fn quorum_line(topology: &TopologyView) -> String {
    topology
        .quorum
        .iter()
        .map(|quorum| format!("{quorum}\n"))
        .collect()
}

/// Returns a table of all members and their connections to this node.
pub(crate) fn table(topology: &TopologyView) -> String {
    let members = topology.members.iter();
    let rows = members.clone().map(|member| {
        let link = topology.links.iter().find(|link| link.member == member.id);
        [
            member.id.clone(),
            member.role.to_string(),
            member.state.to_string(),
            member.since.clone(),
            member.address.to_string(),
            link.map_or_else(|| "-".to_owned(), round_trip),
            link.map_or_else(|| "-".to_owned(), loss),
            note(topology, member),
        ]
    });
    let header = [
        "id",
        "role",
        "state",
        "since",
        "address",
        "round trip",
        "lost",
        "",
    ];
    colour_by_state(&columns(header, rows), members.map(|member| member.state))
}

/// Returns the most important remark on a member.
fn note(topology: &TopologyView, member: &MemberView) -> String {
    if let Some(accused) = topology
        .suspicions
        .iter()
        .find(|one| one.member == member.id)
    {
        return format!("suspected by {}", accused.by.join(", "));
    }
    let note = match member {
        MemberView { is_self: true, .. } => "this node",
        MemberView { flapping: true, .. } => "flapping",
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
    use super::*;

    #[test]
    fn until_flag_parses_member_id_and_state() {
        let wanted = |text: &str| text.parse::<MemberCondition>();
        let dead = wanted("a=2=dead").unwrap();
        assert_eq!(
            (dead.id.as_str(), dead.state),
            ("a=2", Some(MemberState::Dead))
        );
        assert_eq!(wanted("2=unknown").unwrap().state, None);
        for wrong in ["2", "2=", "=dead", "2=Dead", "2=gone"] {
            assert!(wanted(wrong).is_err(), "{wrong}");
        }
    }
}
