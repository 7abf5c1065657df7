//! `phalanx keys`: shows and rotates the gossip keys of a running cluster.

use clap::Subcommand;

use super::Exit;
use super::client::{self, Place};
use super::output::answer;
use phalanx_admin::KeysView;

/// Arguments of `phalanx keys`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make a new gossip key. It replaces the old one when all members have it.
    Rotate(Place),
    /// Show the state of the gossip keys.
    Show(Place),
}

/// Runs `phalanx keys`.
pub(super) fn run(args: &Args) -> Exit {
    client::run(async {
        match &args.command {
            Command::Rotate(place) => {
                let keys = client::post(place, "/keys/rotate").await?;
                Ok(answer(place.format, &keys, human))
            }
            Command::Show(place) => client::show(place, "/keys", human).await,
        }
    })
}

fn human(keys: &KeysView) -> String {
    let KeysView {
        active_epoch,
        newest_epoch,
        held,
    } = keys;
    match active_epoch == newest_epoch {
        true => format!("epoch {active_epoch} is in use; keys: {held}"),
        false => format!(
            "epoch {active_epoch} is in use, and {newest_epoch} replaces it when all members have it; keys: {held}"
        ),
    }
}
