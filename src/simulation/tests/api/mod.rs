//! Tests of the `Node` API as an application uses it.

mod awaited;
mod backpressure;
mod broken_links;
mod diagnosis;
mod fanout;
mod following_members;
mod leave;
mod lockout;
mod operations;
mod readiness;
mod refused_joins;
mod shard_leases;
mod slow_dials;
mod stalled_connections;
mod upgrade;
