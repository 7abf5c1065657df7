//! Tests of the subcommands of `phalanx`.

mod certs;
mod config;
mod connectivity;
mod control_characters;
mod doctor;
mod local;
mod metadata;
mod simulate;
mod simulate_report;
mod suggested_commands;
mod terminal;
mod usability;
