//! Tests with two or more nodes, with and without TLS. In each of them,
//! [`harness::AdmissionNetwork`] checks that no secret is sent before both ends of a connection are
//! authenticated.

mod dry_run;
mod handshake;
mod harness;
mod join;
mod join_token;
mod limits;
mod messages;
