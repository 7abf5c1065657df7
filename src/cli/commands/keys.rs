//! `phalanx keys`: shows and rotates the gossip keys of a running cluster.

use clap::Subcommand;

use crate::client::{self, ClientArgs};
use crate::term::exit::ExitStatus;
use crate::term::output::print_result;
use phalanx_admin::GossipKeysView;

/// Arguments of `phalanx keys`.
#[derive(Debug, clap::Args)]
pub(crate) struct KeysArgs {
    #[command(subcommand)]
    command: KeysCommand,
}

#[derive(Debug, Subcommand)]
enum KeysCommand {
    /// Make a new gossip key. It replaces the old one when all members have it.
    Rotate(ClientArgs),
    /// Show the state of the gossip keys.
    Show(ClientArgs),
}

/// Runs `phalanx keys`.
pub(crate) fn run(args: &KeysArgs) -> ExitStatus {
    client::run(async {
        match &args.command {
            KeysCommand::Rotate(target) => {
                let keys = client::post(target, "/keys/rotate").await?;
                Ok(print_result(target.format, &keys, human))
            }
            KeysCommand::Show(target) => client::show(target, "/keys", human).await,
        }
    })
}

fn human(keys: &GossipKeysView) -> String {
    let GossipKeysView {
        active_epoch,
        newest_epoch,
        key_count,
    } = keys;
    let mut text = format!(
        "the gossip key of epoch {active_epoch} is in use; each rotation begins a new epoch"
    );
    if active_epoch != newest_epoch {
        text += &format!("\nthe key of epoch {newest_epoch} replaces it when all members have it");
    }
    if *key_count > 1 {
        text += &format!(
            "\nthe node accepts {key_count} keys, because members may not all use the same one yet"
        );
    }
    text
}
