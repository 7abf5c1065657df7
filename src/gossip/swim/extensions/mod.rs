//! Additions to SWIM and Lifeguard.
//!
//! Each file opens with the problem it solves and names a test that fails without it. They are plain
//! methods that the core calls directly; none of them can be switched off.

pub(super) mod batch;
pub(super) mod burst;
pub(super) mod final_check;
pub(super) mod late_acks;
pub(super) mod port_check;
pub(super) mod private_accusations;
pub(super) mod relay_choice;
pub(super) mod tcp_fallback;
pub(super) mod tombstone_probe;
