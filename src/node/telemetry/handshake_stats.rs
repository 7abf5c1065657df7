//! [`HandshakeCount`]: the results of the handshakes that secure connections.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};

use crate::transport::tls::parameters::TlsParameters;
use phalanx_gossip::wire::hello::ConnectionSide;
use phalanx_gossip::wire::refusal::RefusalCode;

/// The number of handshakes with the same result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HandshakeCount {
    /// True if this node opened the connection.
    pub is_dialed: bool,
    /// The reason for a failure, or `None`.
    pub code: Option<RefusalCode>,
    /// The key exchange of TLS, such as `X25519MLKEM768`. `None` after a failure, and without TLS.
    pub key_exchange: Option<&'static str>,
    /// The number since the start.
    pub count: u64,
}

type HandshakeStatsKey = (bool, Option<RefusalCode>, Option<&'static str>);

/// The handshakes by result. Each handshake takes the lock once, and data on the connection never
/// does.
#[derive(Debug, Default)]
pub(crate) struct HandshakeStats(Mutex<BTreeMap<HandshakeStatsKey, u64>>);

impl HandshakeStats {
    /// Counts a successful handshake.
    pub(crate) fn record_success(&self, side: ConnectionSide, session: Option<&TlsParameters>) {
        self.count((
            side == ConnectionSide::Dialer,
            None,
            session.map(TlsParameters::key_exchange),
        ));
    }

    /// Counts a failed handshake.
    pub(crate) fn record_failure(&self, side: ConnectionSide, code: RefusalCode) {
        self.count((side == ConnectionSide::Dialer, Some(code), None));
    }

    /// Returns one entry for each result that has occurred.
    pub(crate) fn list(&self) -> Vec<HandshakeCount> {
        let counted = self.lock();
        counted
            .iter()
            .map(|(key, count)| {
                let (is_dialed, code, key_exchange) = *key;
                HandshakeCount {
                    is_dialed,
                    code,
                    key_exchange,
                    count: *count,
                }
            })
            .collect()
    }

    fn count(&self, key: HandshakeStatsKey) {
        *self.lock().entry(key).or_default() += 1;
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<HandshakeStatsKey, u64>> {
        self.0.lock()
    }
}
