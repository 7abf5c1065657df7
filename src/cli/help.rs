//! Lays out `phalanx --help`. clap can't group subcommands, so a custom template does it.

use clap::{Command, Subcommand};

use crate::CliCommand;

/// The visible commands, grouped by task.
const GROUPS: [(&str, &[&str]); 4] = [
    ("Run nodes", &["local", "broker", "gateway"]),
    (
        "Inspect a cluster",
        &["status", "ready", "members", "events", "doctor"],
    ),
    ("Change a cluster", &["leave", "forget", "metadata"]),
    ("Prepare and test", &["config", "certs", "simulate"]),
];

/// Builds the help template.
pub(crate) fn template() -> String {
    let all = CliCommand::augment_subcommands(Command::new("phalanx"));
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        text += &format!("\n{heading}:\n");
        for name in names {
            let about = all.find_subcommand(name).and_then(Command::get_about);
            let about = about.expect("every command should have a doc comment");
            text += &format!("  {name:<10}{about}\n");
        }
    }
    text + "\nSee 'phalanx help COMMAND' for details.{after-help}"
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn help_describes_every_visible_command() {
        let cli = crate::Cli::command();
        for command in cli.get_subcommands().filter(|it| !it.is_hide_set()) {
            let name = command.get_name();
            assert!(template().contains(&format!("\n  {name} ")), "{name}");
        }
    }
}
