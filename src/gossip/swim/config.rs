//! [`SwimConfig`] has the tuning parameters of failure detection and gossip.

use std::num::NonZeroUsize;
use std::time::Duration;

use super::state::suspicion::CONFIRMATIONS_MAX;
use crate::member::MEMBER_ID_LEN_MAX;
use crate::wire::datagram;
use crate::wire::update::RECORD_LEN_MAX;

/// The smallest limit for datagrams, in bytes. Two ids of maximal length, a message and one signed
/// record fit into it.
pub const DATAGRAM_LEN_MIN: usize = 576;

/// The tuning parameters of failure detection and gossip. [`SwimConfig::lan`] has Zeebe's defaults.
///
/// Build it with `..SwimConfig::lan()`, because later versions add fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwimConfig {
    /// The highest local health score. The times of probes are multiplied by at most this number
    /// plus one. 0 turns local health off.
    pub awareness_max: u32,
    /// Send refutations at once, instead of with the next gossip tick. They go to all members if
    /// there are at most 64, else to 8
    /// members. Each refutation costs that many datagrams.
    pub broadcast_disputes: bool,
    /// The same for changes of this node's own record, and for members that this node admits. The
    /// record of an admitted member goes to 8 members at once in any
    /// case.
    pub broadcast_updates: bool,
    /// The longest datagram, including header and tag, in bytes. It is at least
    /// 576.
    pub datagram_len_max: usize,
    /// The longest duration of a suspicion. If no other member confirms the suspicion, this node
    /// waits this long before it declares the suspect dead.
    ///
    /// In a mass failure, suspicions wait for each other. The limit is then this timeout, or 5/4 of
    /// the shortest suspicion if that is more. With the default settings, it is more from about 470
    /// members on.
    pub failure_timeout: Duration,
    /// The number of random members to which a gossip tick sends updates.
    pub gossip_fanout: NonZeroUsize,
    /// The time between gossip ticks while updates wait to be sent.
    pub gossip_interval: Duration,
    /// Send a suspect one additional datagram with the accusation at once.
    pub notify_suspect: bool,
    /// The time between probes, before it is multiplied by the local health score plus one.
    pub probe_interval: Duration,
    /// The time without an ack after which a probe sends ping-reqs and a fallback probe over TCP,
    /// before it is multiplied by the local health score plus one. The probe has not failed at this
    /// time. Acks count until the interval ends, so longer round trips work.
    pub probe_timeout: Duration,
    /// The number of independent confirmations that shorten a suspicion to its shortest duration.
    /// In a cluster of n members, at most n − 3 count. It is at most 8. With 0,
    /// every suspicion lasts `failure_timeout`.
    pub suspicion_confirmations: u32,
    /// The shortest duration of a suspicion. In a cluster of more than ten members, it is 3 · log10
    /// n · `probe_interval` if that is longer, but never more than `failure_timeout`.
    pub suspicion_floor: Duration,
    /// The number of members that ping the target before an accusation. One is this node, the
    /// others are relays.
    pub suspect_probes: NonZeroUsize,
    /// The time between syncs with a random member.
    pub sync_interval: Duration,
    /// The time for which the tombstone of a member stays, so that an old record does not bring the
    /// member back.
    pub tombstone_ttl: Duration,
}

/// The reason why a [`SwimConfig`] is invalid.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SwimConfigError {
    /// The limit for datagrams is too low for one record.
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
    /// `suspicion_confirmations` is too high.
    #[error("suspicion_confirmations must be at most {CONFIRMATIONS_MAX}, got {count}")]
    TooManyConfirmations {
        /// The configured number.
        count: u32,
    },
    /// A duration is zero.
    #[error("{what} must not be zero")]
    Zero {
        /// The name of the field.
        what: &'static str,
    },
}

phalanx_time::debug_as_text! { SwimConfigError; }

impl SwimConfig {
    /// Returns the defaults for one local network. They are Zeebe's.
    #[must_use]
    pub const fn lan() -> Self {
        Self {
            awareness_max: 8,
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
            suspicion_floor: Duration::from_secs(3),
            suspect_probes: NonZeroUsize::new(3).expect("3 is nonzero"),
            sync_interval: Duration::from_secs(10),
            tombstone_ttl: Duration::from_secs(3_600),
        }
    }

    /// Returns the defaults for members that are far from each other. The timeouts are longer, and
    /// a gossip tick sends updates to more members.
    #[must_use]
    pub const fn wan() -> Self {
        Self {
            failure_timeout: Duration::from_secs(30),
            gossip_fanout: NonZeroUsize::new(3).expect("3 is nonzero"),
            gossip_interval: Duration::from_millis(500),
            probe_interval: Duration::from_secs(3),
            probe_timeout: Duration::from_secs(1),
            suspicion_floor: Duration::from_secs(9),
            sync_interval: Duration::from_secs(30),
            ..Self::lan()
        }
    }

    /// Returns values for tests on one machine. Other members notice a crash after about 0.1 s, and
    /// a process that hangs after 0.7 s. This is also true for a cluster of two. The cost is ten
    /// probes a second from each member. A process that pauses for half a second may be declared
    /// dead.
    #[must_use]
    pub const fn local() -> Self {
        Self {
            failure_timeout: Duration::from_millis(400),
            gossip_interval: Duration::from_millis(50),
            probe_interval: Duration::from_millis(100),
            probe_timeout: Duration::from_millis(30),
            suspicion_floor: Duration::from_millis(400),
            sync_interval: Duration::from_secs(1),
            ..Self::lan()
        }
    }

    /// Checks the relations between the fields.
    ///
    /// # Errors
    ///
    /// [`SwimConfigError`] for the first relation that is not true.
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
        if self.suspicion_floor > self.failure_timeout {
            return Err(SwimConfigError::FloorAboveCeiling {
                floor: self.suspicion_floor,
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

    /// Returns how long a tombstone is kept even if there are too many, so that records still in
    /// flight after a mass failure don't resurrect its member.
    pub(crate) fn tombstone_ttl_min(&self) -> Duration {
        self.failure_timeout.saturating_mul(2)
    }

    /// Returns the actual probe interval, before local health changes it. It is `probe_interval`,
    /// or three times `probe_timeout` if that is longer, so that the ping of a relay fits into the
    /// rest of the interval.
    #[doc(hidden)]
    #[must_use]
    pub fn effective_probe_interval(&self) -> Duration {
        self.probe_interval
            .max(self.probe_timeout.saturating_mul(3))
    }
}

// The sum is a header with two ids of maximal length, a tag, a message with one such id, and a
// record of maximal length.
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
                    suspicion_floor: floor,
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
