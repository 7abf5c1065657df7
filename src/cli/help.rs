//! Lays out `phalanx --help`. clap can't group subcommands, so a custom template does it.

use clap::{Command, Subcommand};

use crate::CliCommand;

/// The commands that get their own line in the help, grouped by task.
const GROUPS: [(&str, &[&str]); 4] = [
    ("Run nodes", &["local", "broker", "gateway"]),
    (
        "Inspect a cluster",
        &["status", "members", "events", "doctor"],
    ),
    ("Change a cluster", &["leave", "forget", "metadata"]),
    ("Prepare and test", &["config", "certs", "simulate"]),
];

/// Builds the help template. Visible commands that aren't in a group are listed together on one
/// line.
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
    let is_grouped = |name: &&str| GROUPS.iter().any(|(_, names)| names.contains(name));
    let visible = all.get_subcommands().filter(|it| !it.is_hide_set());
    let others: Vec<_> = visible
        .map(Command::get_name)
        .filter(|name| !is_grouped(name))
        .collect();
    let others = others.join(", ");
    text + &format!(
        "\nMore commands: {others}. See 'phalanx help COMMAND' for details.{{after-help}}"
    )
}
