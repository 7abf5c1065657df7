//! A node's clock, and the only place that reads the system's time and randomness.
//!
//! Everything below the driver is given the time and a seed as arguments, so the state machine's
//! behaviour depends only on its inputs. [`NodeClock`] reads the wall clock once at startup and
//! advances monotonically from there, which keeps deadlines from moving when the wall clock is
//! stepped. Only certificate validity is checked against the current wall clock.

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rand::TryRng;
use rand::rngs::SysRng;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use tokio::time::Instant;

use super::traits::NodeRuntime;
use phalanx_common::Timestamp;
use phalanx_trust::TlsContext;

/// A monotonic clock, anchored to the wall-clock time at startup.
#[derive(Clone, Debug)]
pub(crate) struct NodeClock {
    anchor: Timestamp,
    started: Instant,
    pub(crate) runtime: Arc<dyn NodeRuntime>,
}

impl NodeClock {
    pub(crate) fn start(runtime: Arc<dyn NodeRuntime>) -> Self {
        Self {
            anchor: runtime.wall_clock(),
            started: Instant::now(),
            runtime,
        }
    }

    /// Returns a copy of `trust` that takes its time and randomness from the node's runtime.
    pub(crate) fn with_runtime(&self, trust: &TlsContext) -> TlsContext {
        trust.with_runtime(Arc::new(self.clone()), self.runtime.tls_random())
    }

    /// Returns the current wall-clock time, for checking certificate validity.
    pub(crate) fn wall(&self) -> Timestamp {
        self.runtime.wall_clock()
    }

    /// Returns the node's monotonic time.
    pub(crate) fn now(&self) -> Timestamp {
        self.anchor + self.started.elapsed()
    }

    /// Returns how long the node has been running.
    pub(crate) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns how long it is until `deadline`, or zero if it has passed.
    pub(crate) fn until(&self, deadline: Timestamp) -> Duration {
        deadline.saturating_since(self.now())
    }
}

/// TLS checks certificate validity against the wall clock.
impl TimeProvider for NodeClock {
    fn current_time(&self) -> Option<UnixTime> {
        let since_epoch = self.wall().saturating_since(Timestamp::ZERO);
        Some(UnixTime::since_unix_epoch(since_epoch))
    }
}

/// Returns the system's wall-clock time.
#[expect(
    clippy::disallowed_methods,
    reason = "this is the one reader of the clock"
)]
pub fn wall_clock() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    // Clamp times before 1970. Every certificate will then be "not valid yet", which points to the
    // real problem.
    Timestamp::ZERO + since_epoch.unwrap_or_default()
}

/// Returns 32 random bytes from the operating system.
pub(crate) fn entropy() -> io::Result<[u8; 32]> {
    let mut seed = [0; 32];
    SysRng.try_fill_bytes(&mut seed).map_err(io::Error::other)?;
    Ok(seed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::system::SystemRuntime;

    #[test]
    fn clock_is_monotonic_from_wall_clock() {
        let before = wall_clock();
        let clock = NodeClock::start(Arc::new(SystemRuntime::default()));
        let one = clock.now();
        let two = clock.now();
        assert!(before <= one && one <= two);
        assert_eq!(clock.until(Timestamp::ZERO), Duration::ZERO);
        assert!(clock.until(two + Duration::from_secs(60)) > Duration::from_secs(30));
    }

    #[test]
    fn entropy_differs_between_calls() {
        assert_ne!(entropy().unwrap(), entropy().unwrap());
    }
}
