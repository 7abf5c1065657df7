//! Tests with real processes of the real binary. They are configured only by their environment, as
//! an operator does it.

mod admin;
mod alerts;
mod broker;
mod camunda;
mod certs;
mod commands;
mod correlation;
mod dashboard;
mod doctor;
mod escapes;
mod failures;
mod flood;
mod judges;
mod lives;
mod local;
mod matrix;
mod metadata;
mod networks;
mod output;
mod refusals;
mod reload;
mod revocation;
mod rotation;
mod scrapers;
mod secrets;
mod suggested;
mod systemd;
mod terminal;
mod unstable;
mod update;
mod walk_throughs;
