//! Tests of how nodes find, join and rejoin a cluster.

mod advertised_address;
mod cluster_origin;
mod concurrent_start;
mod contact_points;
mod new_key;
mod overlapping_ids;
mod refusal_alert;
