//! Tests certificate verification and TLS handshakes.

// The handshake helpers rely on how Linux reports a closed connection.
#[cfg(target_os = "linux")]
mod certificates;
mod handshake_sizes;
pub(crate) mod openssl_recipes;
// Depends on helpers in `certificates`.
#[cfg(target_os = "linux")]
mod post_quantum;

use std::sync::Arc;
use std::time::Duration;

use phalanx_common::Timestamp;
use phalanx_trust::TlsContext;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;

#[derive(Debug)]
struct FixedClock(UnixTime);

impl TimeProvider for FixedClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.0)
    }
}

/// Returns a copy of `context` with its clock stopped at `now`.
fn with_clock_at(context: &TlsContext, now: Timestamp) -> TlsContext {
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now.as_secs()));
    context.with_runtime(Arc::new(FixedClock(now)), None)
}
