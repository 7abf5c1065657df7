//! Tests that back up the published performance figures.

mod membership;
mod membership_tls;
mod swim_experiments;
mod swim_paper;
