//! Tests the book in `docs/` by running its commands as written, following its links and checking
//! its table of contents.

mod api_examples;
mod commands;
mod examples;
mod failed_steps;
#[cfg(unix)]
mod fleet;
mod kubernetes;
mod leaked_ca;
mod limits;
mod links;
mod mutual_tls;
mod page;
mod quickstart;
mod readme;
mod shell;
mod stolen_host;
