//! `phalanx top`: shows members, connections and the last events, and updates them.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use tokio::time::sleep;

use super::members;
use crate::client::{self, ClientArgs, ClientError};
use crate::daemon::signals::SignalListener;
use crate::term::escape;
use crate::term::exit::ExitStatus;
use crate::term::output::OutputFormat;
use crate::term::terminal::{self, CLEAR, KeyboardReader, wrap};
use phalanx_admin::{EventView, RecentEventsView, TopologyView};
use phalanx_gossip::member::MemberState;
use phalanx_node::wall_clock;
use phalanx_time::UtcDateTime;

/// The number of events that are shown.
const EVENTS_SHOWN: usize = 10;
/// The maximum number of refusals among them.
const REFUSALS_SHOWN: usize = 3;

/// Arguments of `phalanx top`.
#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    target: ClientArgs,
    /// The time between two updates.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_interval)]
    interval: Duration,
    /// End after this number of updates.
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

/// Runs `phalanx top`.
pub(crate) fn run(args: &TopArgs) -> ExitStatus {
    client::run(async {
        let keyboard = args.is_live().then(KeyboardReader::open).flatten();
        let Some(keyboard) = keyboard else {
            return watch(args).await;
        };
        // A signal must not end the process before the terminal is restored.
        let Ok(mut signals) = SignalListener::new() else {
            drop(keyboard);
            return watch(args).await;
        };
        tokio::select! {
            result = watch(args) => result,
            () = keyboard.pressed(b'q') => Ok(ExitStatus::Success),
            _ = signals.next() => Ok(ExitStatus::Interrupted),
        }
    })
}

impl TopArgs {
    /// Returns whether each page replaces the last one.
    fn is_live(&self) -> bool {
        self.target.format == OutputFormat::Human && io::stdout().is_terminal()
    }
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = client::parse_duration(text)?;
    if interval.is_zero() {
        return Err("it must not be zero".to_owned());
    }
    Ok(interval)
}

/// Updates the page repeatedly. Fails if the first request fails. After that, it waits for the node
/// to come back, and shows the last page meanwhile.
async fn watch(args: &TopArgs) -> Result<ExitStatus, ClientError> {
    let mut page = fetch_page(&args.target).await?;
    let mut last_response = wall_clock();
    let is_live = args.is_live();
    let clear = if is_live { CLEAR } else { "" };
    let mut shown = writeln!(io::stdout(), "{clear}{page}");
    let mut updates = 1;
    while shown.is_ok() && args.count != Some(updates) {
        sleep(args.interval).await;
        updates += 1;
        shown = match fetch_page(&args.target).await {
            Ok(newer) => {
                (page, last_response) = (newer, wall_clock());
                writeln!(io::stdout(), "{clear}{page}")
            }
            Err(error) if args.count == Some(updates) => return Err(error),
            Err(error) => {
                let lost = format!(
                    "no response since {}: {}",
                    UtcDateTime(last_response),
                    error.reason()
                );
                if is_live {
                    let lost = wrap(&lost, terminal::width());
                    writeln!(io::stdout(), "{clear}{lost}\n\n{page}")
                } else {
                    writeln!(io::stderr(), "{lost}")
                }
            }
        };
    }
    Ok(ExitStatus::Success)
}

async fn fetch_page(target: &ClientArgs) -> Result<String, ClientError> {
    let mut topology: TopologyView = client::get_for_output(target, "/topology").await?;
    if target.format == OutputFormat::Json {
        let json = serde_json::to_string(&topology).expect("a view has text keys");
        return Ok(escape::json(&json));
    }
    let recent: RecentEventsView = client::get(&target.admin, "/events/recent").await?;
    let count = |state| {
        topology
            .members
            .iter()
            .filter(|it| it.state == state)
            .count()
    };
    let alive = count(MemberState::Alive);
    let all = topology.members.len() - count(MemberState::Left);
    // With whole dates, the table does not fit 80 columns.
    let today = UtcDateTime(wall_clock()).to_string();
    for member in &mut topology.members {
        if let Some((date, time)) = member.since.split_once('T') {
            member.since = if today.starts_with(date) { time } else { date }.to_owned();
        }
    }
    let width = terminal::width();
    let events: Vec<_> = recent_events(&recent.events)
        .iter()
        .map(|line| wrap(line, width))
        .collect();
    Ok(format!(
        "{alive} of {all} members are alive, as member {} sees them\n{}\n{}\n\n{}",
        topology.observer,
        members::quorum_line(&topology),
        members::table(&topology, &BTreeMap::new(), width),
        events.join("\n")
    ))
}

/// Returns the last events, the newest first. There is one line for each code of a refusal, and
/// only a few of them, because unauthenticated peers can cause refusals and must not hide other
/// events.
fn recent_events(events: &[EventView]) -> Vec<String> {
    let group_of = |event: &EventView| (event.kind.clone(), event.code, event.by_us);
    let mut listed: Vec<(&EventView, usize)> = Vec::new();
    let mut refusals = 0;
    for event in events.iter().rev() {
        let mut before = listed.iter_mut();
        if event.is_refusal() {
            if let Some((_, times)) = before.find(|(listed, _)| group_of(listed) == group_of(event))
            {
                *times += 1;
                continue;
            }
            refusals += 1;
        }
        if listed.len() < EVENTS_SHOWN && (!event.is_refusal() || refusals <= REFUSALS_SHOWN) {
            listed.push((event, 1));
        }
    }
    let line = |(event, times): &(&EventView, usize)| match times {
        1 => format!("{}  {}", event.at, event.text),
        _ => format!("{}  {} (the last of {times} times)", event.at, event.text),
    };
    listed.iter().map(line).collect()
}
