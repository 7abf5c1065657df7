//! Tuning parameters for failure detection and gossip.

use std::num::NonZeroUsize;
use std::time::Duration;

use crate::member::MEMBER_ID_LEN_MAX;
use crate::wire::datagram;
use crate::wire::update::RECORD_LEN_MAX;

/// The lowest allowed datagram size limit, in bytes.
///
/// This leaves room for two maximum-length member ids, a message and one signed record.
pub const DATAGRAM_LEN_MIN: usize = 576;

/// Maximum cluster size at which broadcasts are sent directly to every member.
pub const BROADCAST_MEMBERS_MAX: usize = 64;
/// Number of members that receive a broadcast in clusters too large to send it to everyone.
pub const BROADCAST_FANOUT: usize = 8;
/// Maximum number of confirmations that can count towards a suspicion.
pub const CONFIRMATIONS_MAX: u32 = 8;

/// The maximum probe interval and timeout, which keeps their multiples from overflowing.
const PROBE_DURATION_MAX: Duration = Duration::from_hours(24);

/// Tuning parameters for failure detection and gossip.
///
/// Start from a preset such as [`SwimConfig::lan`], which uses Zeebe's defaults, and change the
/// fields you need.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SwimConfig {
    /// Upper bound on Lifeguard's local health score.
    ///
    /// A node that appears unhealthy multiplies its probe interval and timeout by its score plus
    /// one. The score only falls by one per probe, so a higher bound slows down failure detection
    /// after a network outage. Set this to 0 to disable local health awareness.
    pub awareness_max: u32,
    /// Whether to send refutations immediately instead of waiting for the next gossip tick.
    ///
    /// Each refutation costs one datagram per recipient. In clusters of up to 64 members, every
    /// member is a recipient. In larger clusters, 8 members are.
    pub broadcast_disputes: bool,
    /// Like `broadcast_disputes`, but for changes to this node's own record and for members that
    /// join through this node.
    ///
    /// This only matters while changes are too frequent to announce, or without UDP. At other
    /// times, every member is told of a change immediately anyway.
    pub broadcast_updates: bool,
    /// Maximum datagram size in bytes, including the header and authentication tag. Must be at
    /// least 576.
    pub datagram_len_max: usize,
    /// How long a process may pause without being declared dead.
    ///
    /// This is also the maximum suspicion timeout, which applies if no other member confirms a
    /// suspicion. Raising it delays the removal of lost hosts too, unless `suspicion_floor` is set.
    ///
    /// During a mass failure, suspicions are extended so that they expire together. An extended
    /// suspicion lasts at most this timeout or 1.25 times the minimum suspicion timeout, whichever
    /// is longer. With the default settings, the second limit is only longer in clusters of about
    /// 470 members or more.
    pub failure_timeout: Duration,
    /// Number of random members to send updates to on each gossip tick.
    pub gossip_fanout: NonZeroUsize,
    /// Interval between gossip ticks while there are updates to send.
    pub gossip_interval: Duration,
    /// Whether to notify a member immediately, in an extra datagram, when this node starts to
    /// suspect it.
    pub notify_suspect: bool,
    /// Interval between probes, which SWIM calls the protocol period. Must be at most one day.
    ///
    /// This is multiplied by the local health score plus one.
    pub probe_interval: Duration,
    /// How long to wait for a direct ack before probing indirectly and over TCP. Must be at most
    /// one day.
    ///
    /// This is multiplied by the local health score plus one. A probe doesn't fail when this
    /// timeout expires: acks are accepted until the end of the probe interval, so links with longer
    /// round-trip times still work.
    pub probe_timeout: Duration,
    /// Number of independent confirmations needed to reduce the suspicion timeout to its minimum.
    ///
    /// Must be at most 8. In a cluster of n members, the value is also capped at max(1, n − 3). If
    /// set to 0, every suspicion lasts for `failure_timeout`.
    pub suspicion_confirmations: u32,
    /// Minimum suspicion timeout, which determines how soon a lost host is removed. Defaults to 30%
    /// of `failure_timeout` if `None`, and must not exceed `failure_timeout`.
    ///
    /// In a cluster of n members, the minimum is raised to 3 · max(1, log10 n) · `probe_interval`
    /// if that is longer, but never beyond `failure_timeout`.
    pub suspicion_floor: Option<Duration>,
    /// Number of members that try to ping a target before it is suspected, counting both this node
    /// and its relays.
    pub suspect_probes: NonZeroUsize,
    /// Interval between push-pull syncs with a random member.
    pub sync_interval: Duration,
    /// How long tombstones are kept to prevent stale records from resurrecting a member.
    pub tombstone_ttl: Duration,
}

/// Error returned when a [`SwimConfig`] is invalid.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SwimConfigError {
    /// `datagram_len_max` is too small to fit a record.
    #[error("datagram_len_max must be at least {DATAGRAM_LEN_MIN}, got {len}")]
    DatagramTooShort {
        /// The configured length in bytes.
        len: usize,
    },
    /// `suspicion_floor` is longer than `failure_timeout`.
    #[error("suspicion_floor ({floor:?}) must not exceed failure_timeout ({ceiling:?})")]
    FloorAboveCeiling {
        /// The configured `suspicion_floor`.
        floor: Duration,
        /// The configured `failure_timeout`.
        ceiling: Duration,
    },
    /// The probe interval or timeout is longer than a day.
    #[error("{what} must be at most one day, got {duration:?}")]
    TooLong {
        /// The name of the offending field.
        what: &'static str,
        /// The configured duration.
        duration: Duration,
    },
    /// `suspicion_confirmations` is too high.
    #[error("suspicion_confirmations must be at most {CONFIRMATIONS_MAX}, got {count}")]
    TooManyConfirmations {
        /// The configured number of confirmations.
        count: u32,
    },
    /// An interval or timeout is zero.
    #[error("{what} must not be zero")]
    Zero {
        /// The name of the offending field.
        what: &'static str,
    },
}

phalanx_common::debug_as_text! { SwimConfigError; }

impl SwimConfig {
    /// Returns settings suitable for a local network, matching Zeebe's defaults.
    #[must_use]
    pub const fn lan() -> Self {
        Self {
            awareness_max: 3,
            broadcast_disputes: true,
            broadcast_updates: false,
            datagram_len_max: 1_400,
            failure_timeout: Duration::from_secs(10),
            gossip_fanout: NonZeroUsize::new(2).expect("2 is nonzero"),
            gossip_interval: Duration::from_millis(250),
            notify_suspect: false,
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(100),
            suspicion_confirmations: 3,
            suspicion_floor: None,
            suspect_probes: NonZeroUsize::new(3).expect("3 is nonzero"),
            sync_interval: Duration::from_secs(10),
            tombstone_ttl: Duration::from_secs(3_600),
        }
    }

    /// Returns settings suitable for a wide-area network, with longer timeouts and a larger gossip
    /// fanout.
    #[must_use]
    pub const fn wan() -> Self {
        Self {
            failure_timeout: Duration::from_secs(30),
            gossip_fanout: NonZeroUsize::new(3).expect("3 is nonzero"),
            gossip_interval: Duration::from_millis(500),
            probe_interval: Duration::from_secs(3),
            probe_timeout: Duration::from_secs(1),
            sync_interval: Duration::from_secs(30),
            ..Self::lan()
        }
    }

    /// Returns aggressive settings for tests that run on a single machine.
    ///
    /// Crashed and hung processes are normally detected within a second, even in a two-node
    /// cluster. In exchange, each member sends ten probes per second, and a process that pauses for
    /// half a second may be declared dead.
    #[must_use]
    pub const fn local() -> Self {
        Self {
            failure_timeout: Duration::from_millis(400),
            gossip_interval: Duration::from_millis(50),
            probe_interval: Duration::from_millis(100),
            probe_timeout: Duration::from_millis(30),
            suspicion_floor: Some(Duration::from_millis(400)),
            sync_interval: Duration::from_secs(1),
            ..Self::lan()
        }
    }

    /// Checks that the settings are in range and consistent with each other.
    ///
    /// # Errors
    ///
    /// Returns a [`SwimConfigError`] describing the first problem found.
    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), SwimConfigError> {
        for (what, duration) in [
            ("failure_timeout", self.failure_timeout),
            ("gossip_interval", self.gossip_interval),
            ("probe_interval", self.probe_interval),
            ("probe_timeout", self.probe_timeout),
            ("sync_interval", self.sync_interval),
        ] {
            if duration.is_zero() {
                return Err(SwimConfigError::Zero { what });
            }
        }
        for (what, duration) in [
            ("probe_interval", self.probe_interval),
            ("probe_timeout", self.probe_timeout),
        ] {
            if duration > PROBE_DURATION_MAX {
                return Err(SwimConfigError::TooLong { what, duration });
            }
        }
        if let Some(floor) = self.suspicion_floor
            && floor > self.failure_timeout
        {
            return Err(SwimConfigError::FloorAboveCeiling {
                floor,
                ceiling: self.failure_timeout,
            });
        }
        if self.suspicion_confirmations > CONFIRMATIONS_MAX {
            return Err(SwimConfigError::TooManyConfirmations {
                count: self.suspicion_confirmations,
            });
        }
        if self.datagram_len_max < DATAGRAM_LEN_MIN {
            return Err(SwimConfigError::DatagramTooShort {
                len: self.datagram_len_max,
            });
        }
        Ok(())
    }

    /// Returns `suspicion_floor`, or its default if it is unset.
    #[doc(hidden)]
    #[must_use]
    pub fn suspicion_floor_or_default(&self) -> Duration {
        self.suspicion_floor
            .unwrap_or(self.failure_timeout / 10 * 3)
    }

    /// Returns the minimum time to keep a tombstone, even when there are too many tombstones. This
    /// keeps records that are still circulating after a mass failure from resurrecting the member.
    pub(crate) fn tombstone_ttl_min(&self) -> Duration {
        self.failure_timeout.saturating_mul(2)
    }

    /// Returns the probe interval that is actually used, before scaling for local health.
    ///
    /// This is `probe_interval`, raised if necessary to three times `probe_timeout` to leave time
    /// for an indirect probe.
    #[doc(hidden)]
    #[must_use]
    pub fn effective_probe_interval(&self) -> Duration {
        self.probe_interval
            .max(self.probe_timeout.saturating_mul(3))
    }
}

// There must be room for a header with two ids, a tag, a message with one id and a record, all at
// their maximum length.
const _: () = assert!(
    DATAGRAM_LEN_MIN
        >= 36
            + 2 * MEMBER_ID_LEN_MAX
            + datagram::TAG_LEN
            + (30 + MEMBER_ID_LEN_MAX)
            + RECORD_LEN_MAX
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builtin_profiles_are_valid() {
        for config in [SwimConfig::lan(), SwimConfig::local(), SwimConfig::wan()] {
            assert_eq!(config.validate(), Ok(()));
        }
    }

    #[test]
    fn invalid_config_returns_specific_error() {
        let lan = SwimConfig::lan;
        let floor = Duration::from_secs(11);
        let rows: [(SwimConfig, SwimConfigError); 5] = [
            (
                SwimConfig {
                    probe_timeout: Duration::ZERO,
                    ..lan()
                },
                SwimConfigError::Zero {
                    what: "probe_timeout",
                },
            ),
            (
                SwimConfig {
                    sync_interval: Duration::ZERO,
                    ..lan()
                },
                SwimConfigError::Zero {
                    what: "sync_interval",
                },
            ),
            (
                SwimConfig {
                    suspicion_floor: Some(floor),
                    ..lan()
                },
                SwimConfigError::FloorAboveCeiling {
                    floor,
                    ceiling: lan().failure_timeout,
                },
            ),
            (
                SwimConfig {
                    suspicion_confirmations: CONFIRMATIONS_MAX + 1,
                    ..lan()
                },
                SwimConfigError::TooManyConfirmations {
                    count: CONFIRMATIONS_MAX + 1,
                },
            ),
            (
                SwimConfig {
                    datagram_len_max: DATAGRAM_LEN_MIN - 1,
                    ..lan()
                },
                SwimConfigError::DatagramTooShort {
                    len: DATAGRAM_LEN_MIN - 1,
                },
            ),
        ];
        for (config, expected) in rows {
            assert_eq!(config.validate(), Err(expected));
        }
    }

    #[test]
    fn probe_interval_is_at_least_three_timeouts() {
        let slow = SwimConfig {
            probe_timeout: Duration::from_millis(500),
            ..SwimConfig::lan()
        };
        assert_eq!(
            slow.effective_probe_interval(),
            Duration::from_millis(1_500)
        );
        assert_eq!(
            SwimConfig::lan().effective_probe_interval(),
            Duration::from_secs(1)
        );
    }
}
