//! Test helpers: child processes, free ports, waits with a timeout, browsers, and the generated
//! tables of the book.

#[cfg(feature = "daemon")]
pub(crate) mod browser;
#[cfg(feature = "simulation")]
pub(crate) mod doc_tables;
mod ports;
mod process;
mod wait;
#[cfg(feature = "daemon")]
pub(crate) mod webdriver;

pub(crate) use ports::free_ports;
pub(crate) use process::{ChildProcess, is_installed};
pub(crate) use wait::{TIMEOUT, until, wait_until, with_timeout};

use phalanx_time::Timestamp;

/// Returns the real time, because openssl uses it for the dates of certificates.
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
