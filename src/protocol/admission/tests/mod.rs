//! Multi-node admission tests, with and without TLS.
//!
//! In every test, [`harness::AdmissionNetwork`] also checks that nothing confidential is sent until
//! both sides of a connection are authenticated.

mod dry_run;
mod handshake;
mod harness;
mod join;
mod join_token;
mod limits;
mod messages;
