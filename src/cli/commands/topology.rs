//! `phalanx topology`: shows connections and suspicions between members, as one node sees them.

use crate::client::{self, ClientArgs};
use crate::term::exit::ExitStatus;
use crate::term::output::columns;
use phalanx_admin::{LinkView, TopologyView};

/// Runs `phalanx topology`.
pub(crate) fn run(target: &ClientArgs) -> ExitStatus {
    client::run(client::show(target, "/topology", human))
}

fn human(topology: &TopologyView) -> String {
    let rows = topology.links.iter().map(|link| {
        [
            topology.observer.clone(),
            link.member.clone(),
            connections(link),
            round_trip(link),
            loss(link),
        ]
    });
    let mut text = columns(["from", "to", "connections", "round trip", "lost"], rows);
    for suspicion in &topology.suspicions {
        let by = suspicion.by.join(", ");
        text += &format!("\nmember {} is suspected by {by}", suspicion.member);
    }
    text
}

/// Returns the number of connections, and their encryption.
fn connections(link: &LinkView) -> String {
    let Some(first) = link.connections.first() else {
        return "none now".to_owned();
    };
    let encryption = first
        .tls
        .as_ref()
        .map_or("plaintext", |tls| tls.key_exchange.as_str());
    format!("{} ({encryption})", link.connections.len())
}

/// Returns the last round trip in milliseconds, or a dash if no probe was acked.
pub(crate) fn round_trip(link: &LinkView) -> String {
    let micros = link
        .probes
        .as_ref()
        .and_then(|stats| stats.round_trip_micros);
    micros.map_or_else(
        || "-".to_owned(),
        |micros| format!("{}.{} ms", micros / 1_000, micros % 1_000 / 100),
    )
}

/// Returns the number of lost probes, or a dash if there was none.
pub(crate) fn loss(link: &LinkView) -> String {
    link.probes.as_ref().map_or_else(
        || "-".to_owned(),
        |stats| format!("{} of {}", stats.lost, stats.probes),
    )
}
