//! Tests the library's public API using in-process nodes.

mod background_tasks;
mod cert_rotation;
mod chaos_tutorial;
mod cluster;
mod config;
mod credentials;
mod custom_event_loop;
mod cut_off;
mod durations;
mod embedded;
mod events;
mod faulty_runtime;
mod free_port;
mod handover;
mod host_process;
mod live_view;
#[cfg(unix)]
mod membership_only;
mod messaging;
mod metrics;
mod notifier;
mod ownership;
mod replicated_store;
pub(crate) mod revocation;
mod rolling_restart;
mod serialization;
mod sharding;
#[cfg(unix)]
mod shutdown;
mod stale_caches;
