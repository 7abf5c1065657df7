//! `phalanx events`: shows the events of a node.

use std::io::{self, Write};

use super::client::{self, ClientError, Follower, Message, Place};
use super::output::{Format, answer, closed};
use super::{Exit, escape};
use phalanx_admin::{EventView, EventsView, SnapshotView};

/// Arguments of `phalanx events`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    place: Place,
    /// Go on with new events, until interrupted.
    #[arg(long, short)]
    follow: bool,
}

/// Runs `phalanx events`.
pub(super) fn run(args: &Args) -> Exit {
    client::run(ask(args))
}

async fn ask(args: &Args) -> Result<Exit, ClientError> {
    let place = &args.place;
    if !args.follow {
        let recent: EventsView = client::get_for_output(place, "/events/recent").await?;
        let human = |events: &[EventView]| {
            let lines: Vec<_> = events.iter().map(line).collect();
            lines.join("\n")
        };
        return Ok(answer(place.format, &recent.events[..], human));
    }
    let mut follower = Follower::begin(&place.admin, place.format).await?;
    loop {
        let message = tokio::select! {
            message = follower.next() => message,
            () = closed() => return Ok(Exit::Done),
        };
        let text = match place.format {
            Format::Human => human(message),
            Format::Json => {
                (message.event == "happened").then(|| escape::json(&message.data.to_string()))
            }
        };
        let written = text.map_or(Ok(()), |text| writeln!(io::stdout(), "{text}"));
        if written.is_err() {
            return Ok(Exit::Done);
        }
    }
}

fn human(Message { event, data }: Message) -> Option<String> {
    match event.as_str() {
        "happened" => Some(line(&serde_json::from_value(data).ok()?)),
        "missed" => Some("(some events were lost)".to_owned()),
        "snapshot" => {
            let snapshot: SnapshotView = serde_json::from_value(data).ok()?;
            let members = snapshot.members.iter();
            let members = members.map(|member| format!("{} {}", member.id, member.state));
            Some(format!(
                "members: {}",
                members.collect::<Vec<_>>().join(", ")
            ))
        }
        _ => None,
    }
}

fn line(event: &EventView) -> String {
    let found = event.correlation.as_ref();
    let found = found.map(|id| format!(" ({id})")).unwrap_or_default();
    format!("{}  {}{found}", event.at, event.text)
}
