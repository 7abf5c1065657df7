//! Tests of the book in `docs/`. They run its commands as written, follow its links, and check that
//! its contents list every page.

mod api_examples;
mod commands;
mod examples;
mod links;
mod page;
mod quickstart;
mod readme;
mod shell;
