//! The larger additions to SWIM's and Lifeguard's failure detection.
//!
//! Each module explains the problem it solves and names a test that fails without it. Extensions
//! are ordinary functions called directly by the core protocol, and can't be disabled.

pub(super) mod batch;
pub(super) mod burst;
pub(super) mod final_check;
pub(super) mod late_acks;
pub(super) mod paused_process;
pub(super) mod port_check;
pub(super) mod private_accusations;
pub(super) mod relay_choice;
pub(super) mod tcp_fallback;
pub(super) mod tombstone_probe;
