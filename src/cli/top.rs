//! `phalanx top`: shows members, connections and the last events, and updates them.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use tokio::time::sleep;

use super::Exit;
use super::client::{self, ClientError, Place};
use super::clock::now;
use super::output::Format;
use super::{escape, members};
use phalanx_admin::{EventView, EventsView, TopologyView};
use phalanx_time::Utc;

/// The number of events that are shown.
const EVENTS: usize = 10;
/// The most refusals among them.
const REFUSALS: usize = 3;
/// Moves the cursor of a terminal to the upper left, and clears the rest.
const CLEAR: &str = "\x1b[H\x1b[J";

/// Arguments of `phalanx top`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    place: Place,
    /// The seconds between two updates.
    #[arg(long, value_name = "SECONDS", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    interval: u64,
    /// End after this number of updates.
    #[arg(long, value_name = "LOOKS")]
    count: Option<u64>,
}

/// Runs `phalanx top`.
pub(super) fn run(args: &Args) -> Exit {
    client::run(watch(args))
}

/// Updates the page repeatedly. Fails if the first request fails. After that, it waits for the node
/// to come back, and shows the last page meanwhile.
async fn watch(args: &Args) -> Result<Exit, ClientError> {
    let mut page = look(&args.place).await?;
    let mut answered = now();
    let is_live = args.place.format == Format::Human && io::stdout().is_terminal();
    let clear = if is_live { CLEAR } else { "" };
    let mut shown = writeln!(io::stdout(), "{clear}{page}");
    let mut looks = 1;
    while shown.is_ok() && args.count != Some(looks) {
        sleep(Duration::from_secs(args.interval)).await;
        looks += 1;
        shown = match look(&args.place).await {
            Ok(newer) => {
                (page, answered) = (newer, now());
                writeln!(io::stdout(), "{clear}{page}")
            }
            Err(error) if args.count == Some(looks) => return Err(error),
            Err(error) => {
                let lost = format!("no answer since {}: {}", Utc(answered), error.why());
                match is_live {
                    true => writeln!(io::stdout(), "{clear}{lost}\n\n{page}"),
                    false => writeln!(io::stderr(), "{lost}"),
                }
            }
        };
    }
    Ok(Exit::Done)
}

async fn look(place: &Place) -> Result<String, ClientError> {
    let topology: TopologyView = client::get_for_output(place, "/topology").await?;
    if place.format == Format::Json {
        let json = serde_json::to_string(&topology).expect("a view has text keys");
        return Ok(escape::json(&json));
    }
    let recent: EventsView = client::get(&place.admin, "/events/recent").await?;
    let live = topology.members.iter();
    let live = live.filter(|member| member.state.is_live()).count();
    Ok(format!(
        "{live} of {} members are live, as {} sees them\n{}\n{}\n\n{}",
        topology.members.len(),
        topology.observer,
        members::voters(&topology),
        members::table(&topology),
        lately(&recent.events).join("\n")
    ))
}

/// Returns the last events, the newest first. There is one line for each code of a refusal, and
/// only a few of them, because strangers can cause refusals and must not hide other events.
fn lately(events: &[EventView]) -> Vec<String> {
    let alike = |event: &EventView| (event.kind.clone(), event.code, event.by_us);
    let mut told: Vec<(&EventView, usize)> = Vec::new();
    let mut refusals = 0;
    for event in events.iter().rev() {
        let mut before = told.iter_mut();
        if event.is_refusal() {
            if let Some((_, times)) = before.find(|(told, _)| alike(told) == alike(event)) {
                *times += 1;
                continue;
            }
            refusals += 1;
        }
        if told.len() < EVENTS && (!event.is_refusal() || refusals <= REFUSALS) {
            told.push((event, 1));
        }
    }
    let line = |(event, times): &(&EventView, usize)| match times {
        1 => format!("{}  {}", event.at, event.text),
        _ => format!("{}  {} (the last of {times} times)", event.at, event.text),
    };
    told.iter().map(line).collect()
}
