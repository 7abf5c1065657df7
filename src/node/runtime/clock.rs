//! [`NodeClock`]: the time of a node. This module is also the only reader of the system's clock and
//! randomness.
//!
//! All code below the driver receives the time and its seed as arguments. Therefore a run of the
//! state machine depends only on its inputs. The clock reads the wall clock once, at the start, and
//! then counts with the monotonic clock. Therefore a change of the wall clock moves no deadline.
//! Only the dates of certificates are compared with the current wall clock.

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rand::TryRng;
use rand::rngs::SysRng;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use tokio::time::Instant;

use super::traits::NodeRuntime;
use phalanx_time::Timestamp;
use phalanx_trust::TlsContext;

/// A clock that never goes back.
#[derive(Clone, Debug)]
pub(crate) struct NodeClock {
    anchor: Timestamp,
    started: Instant,
    pub(crate) runtime: Arc<dyn NodeRuntime>,
}

impl NodeClock {
    /// Anchors a clock to the wall clock.
    pub(crate) fn start(runtime: Arc<dyn NodeRuntime>) -> Self {
        Self {
            anchor: runtime.wall_clock(),
            started: Instant::now(),
            runtime,
        }
    }

    /// Returns the same TLS context with the clock and randomness of the node's runtime.
    pub(crate) fn with_runtime(&self, trust: &TlsContext) -> TlsContext {
        trust.with_runtime(Arc::new(self.clone()), self.runtime.tls_random())
    }

    /// Returns the current wall clock, for the dates of certificates.
    pub(crate) fn wall(&self) -> Timestamp {
        self.runtime.wall_clock()
    }

    /// Returns the time of this node.
    pub(crate) fn now(&self) -> Timestamp {
        self.anchor + self.started.elapsed()
    }

    /// Returns the time until `deadline`.
    pub(crate) fn until(&self, deadline: Timestamp) -> Duration {
        deadline.saturating_since(self.now())
    }
}

/// TLS compares the dates of certificates with the wall clock.
impl TimeProvider for NodeClock {
    fn current_time(&self) -> Option<UnixTime> {
        let since_epoch = self.wall().saturating_since(Timestamp::ZERO);
        Some(UnixTime::since_unix_epoch(since_epoch))
    }
}

/// Returns the wall clock of the system.
#[expect(
    clippy::disallowed_methods,
    reason = "this is the one reader of the clock"
)]
pub fn wall_clock() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    // With a clock before 1970, every certificate is "not valid yet". This error shows the cause.
    Timestamp::ZERO + since_epoch.unwrap_or_default()
}

/// Returns 32 random bytes of the system.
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
