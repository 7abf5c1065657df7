//! Test helpers for starting nodes and child processes, finding free ports, waiting for conditions
//! and driving browsers.

pub(crate) mod browser;
pub(crate) mod cargo;
pub(crate) mod http;
mod nodes;
mod ports;
mod process;
mod wait;
pub(crate) mod webdriver;

pub(crate) use nodes::{NodeFixture, TestRuntime, node_tests};
pub(crate) use ports::free_ports;
pub(crate) use process::{ChildProcess, send_signal};
pub(crate) use wait::{TIMEOUT, until, wait_until, with_timeout};

use phalanx_common::Timestamp;

/// Returns the real time, since that's what openssl dates its certificates by.
#[expect(
    clippy::disallowed_methods,
    reason = "certificates made by openssl are dated by the real clock"
)]
pub(crate) fn now() -> Timestamp {
    let since_epoch = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap();
    Timestamp::from_secs(since_epoch.as_secs())
}
