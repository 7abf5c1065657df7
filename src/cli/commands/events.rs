//! `phalanx events` shows a node's recent events, or follows new ones.

use std::io::{self, Write};

use serde_json::json;

use crate::client::{self, ClientArgs, SseClient, SseMessage};
use crate::term::escape;
use crate::term::exit::CommandResult;
use crate::term::output::{OutputFormat, print_result, stdout_closed};
use phalanx_admin::{EventView, RecentEventsView, SnapshotView};

const LAGGED: &str = "some events were lost";

#[derive(Debug, clap::Args)]
pub(crate) struct EventsArgs {
    #[command(flatten)]
    target: ClientArgs,
    /// Stream new events until interrupted.
    #[arg(long, short)]
    follow: bool,
}

pub(crate) fn run(args: &EventsArgs) -> CommandResult {
    client::block_on(print_events(args))
}

async fn print_events(args: &EventsArgs) -> CommandResult {
    let target = &args.target;
    if !args.follow {
        let recent: RecentEventsView = client::get_for_output(target, "/events/recent").await?;
        let human = |events: &[EventView]| {
            let lines: Vec<_> = events.iter().map(line).collect();
            lines.join("\n")
        };
        return print_result(target.format, &recent.events[..], human);
    }
    let mut stream = SseClient::open(&target.admin, target.format).await?;
    loop {
        let message = tokio::select! {
            message = stream.next() => message?,
            () = stdout_closed() => return Ok(()),
        };
        let text = match target.format {
            OutputFormat::Human => human(message),
            OutputFormat::Json => json(message),
        };
        let written = text.map_or(Ok(()), |text| writeln!(io::stdout(), "{text}"));
        if written.is_err() {
            return Ok(());
        }
    }
}

fn json(SseMessage { event, data }: SseMessage) -> Option<String> {
    match event.as_str() {
        "event" => Some(escape::json(&data.to_string())),
        "lagged" => Some(json!({ "kind": "Lagged", "text": LAGGED }).to_string()),
        _ => None,
    }
}

fn human(SseMessage { event, data }: SseMessage) -> Option<String> {
    match event.as_str() {
        "event" => Some(line(&serde_json::from_value(data).ok()?)),
        "lagged" => Some(format!("({LAGGED})")),
        "snapshot" => {
            let snapshot: SnapshotView = serde_json::from_value(data).ok()?;
            let members = snapshot
                .members
                .iter()
                .map(|member| format!("{} {}", member.id, member.state));
            Some(format!(
                "members: {}",
                members.collect::<Vec<_>>().join(", ")
            ))
        }
        _ => None,
    }
}

fn line(event: &EventView) -> String {
    let correlation = event
        .correlation
        .as_ref()
        .map(|id| format!(" ({id})"))
        .unwrap_or_default();
    format!("{}  {}{correlation}", event.at, event.text)
}
