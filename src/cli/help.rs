//! The layout of `phalanx --help`. clap has no groups of commands, so a template lists them.

use clap::{Command, Subcommand};

use crate::CliCommand;

/// The commands that have a line of their own, by the task that they serve.
const GROUPS: [(&str, &[&str]); 4] = [
    ("Run nodes", &["local", "broker", "gateway"]),
    (
        "Inspect a cluster",
        &["status", "members", "events", "doctor"],
    ),
    ("Change a cluster", &["leave", "forget", "metadata"]),
    ("Prepare and test", &["config", "certs", "simulate"]),
];

/// Returns clap's template for the help. Commands that are in no group and not hidden share a line.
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
