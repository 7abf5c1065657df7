//! [`IsolationWarning`]: logs a warning while a node is alone, although it should have other
//! members.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::log_limiter::LogLimiter;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::membership::ContactPoint;
use phalanx_time::Timestamp;

/// The time that a node may be alone before the first warning, because members that start together
/// need some time.
const FIRST_WARNING_DELAY: Duration = Duration::from_secs(15);
/// The time for which a wrong or missing DNS answer is normal, because caches keep old answers.
pub(crate) const DNS_GRACE_PERIOD: Duration = Duration::from_secs(60);
/// The time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The expected number of members, and the time since which this node is alone.
#[derive(Debug)]
pub(crate) struct IsolationWarning {
    expected: usize,
    alone_since: Option<Timestamp>,
    alone_warnings: LogLimiter<()>,
    /// The contact points that cannot be resolved, each with the time of its first failure.
    unresolved: BTreeMap<ContactPoint, Timestamp>,
    unresolved_warnings: LogLimiter<ContactPoint>,
    /// The last contact point that refused this node, and the code.
    refusal: Option<(SocketAddr, RefusalCode)>,
}

impl IsolationWarning {
    /// Expects this number of members, including this node. With 1, there is never a warning.
    pub(crate) const fn new(expected: usize) -> Self {
        Self {
            expected,
            alone_since: None,
            alone_warnings: LogLimiter::with_window(WARNING_INTERVAL),
            unresolved: BTreeMap::new(),
            unresolved_warnings: LogLimiter::with_window(WARNING_INTERVAL),
            refusal: None,
        }
    }

    /// Expects at least one other member, because the node has a contact point other than itself.
    pub(crate) fn expect_peer(&mut self) {
        self.expected = self.expected.max(2);
    }

    /// Records the result of a lookup. A failure becomes a warning after [`DNS_GRACE_PERIOD`].
    pub(crate) fn record_lookup(
        &mut self,
        now: Timestamp,
        contact: &ContactPoint,
        error: Option<&io::Error>,
    ) {
        let Some(error) = error else {
            self.unresolved.remove(contact);
            self.unresolved_warnings.reset(contact);
            return;
        };
        let since = *self.unresolved.entry(contact.clone()).or_insert_with(|| {
            tracing::info!(%contact, %error, "waiting for the address of a contact point");
            now
        });
        if since + DNS_GRACE_PERIOD <= now
            && self.unresolved_warnings.is_first(now, contact.clone())
        {
            tracing::warn!(%contact, %error, "a contact point cannot be resolved");
        }
    }

    /// Records that a contact point has refused this node.
    pub(crate) const fn record_refusal(&mut self, addr: SocketAddr, code: RefusalCode) {
        self.refusal = Some((addr, code));
    }

    /// Logs a warning if this node is alone and should not be. `names` has the addresses to which
    /// the contact points resolve.
    pub(crate) fn check(
        &mut self,
        now: Timestamp,
        live: usize,
        names: &BTreeMap<ContactPoint, Vec<SocketAddr>>,
    ) {
        if !self.poll_due(now, live, !names.is_empty()) {
            return;
        }
        let expected = self.expected;
        let remedy = self.remedy(names);
        tracing::warn!(
            "this node has found no other member, but {expected} members are expected; {remedy}"
        );
    }

    fn remedy(&self, names: &BTreeMap<ContactPoint, Vec<SocketAddr>>) -> String {
        let unresolved: Vec<_> = names
            .iter()
            .filter(|(_, addrs)| addrs.is_empty())
            .map(|(name, _)| name.to_string())
            .collect();
        match (&unresolved[..], self.refusal) {
            ([], None) => "no node of this cluster responds at initialContactPoints. `phalanx doctor` tests each of them".to_owned(),
            ([], Some((addr, code))) => {
                format!("it cannot join through {addr} ({code}): {}", code.help().line())
            }
            (names, _) => format!(
                "these names in initialContactPoints do not resolve: {}",
                names.join(", ")
            ),
        }
    }

    fn poll_due(&mut self, now: Timestamp, live: usize, uses_dns: bool) -> bool {
        if live > 1 || self.expected <= 1 {
            self.alone_since = None;
            self.alone_warnings.reset(&());
            self.refusal = None;
            return false;
        }
        let since = *self.alone_since.get_or_insert(now);
        let delay = if uses_dns && self.refusal.is_none() {
            DNS_GRACE_PERIOD
        } else {
            FIRST_WARNING_DELAY
        };
        since + delay <= now && self.alone_warnings.is_first(now, ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolated_node_warns_at_intervals() {
        let mut expects_three = IsolationWarning::new(3);
        let mut expects_none = IsolationWarning::new(1);
        let rows = [
            (0, 1, false),
            (14, 1, false),
            (15, 1, true),
            (16, 1, false),
            (615, 1, true),
            (616, 2, false),
            (617, 1, false),
            (632, 1, true),
        ];
        for (secs, live, expected) in rows {
            let now = Timestamp::from_secs(1_000 + secs);
            assert_eq!(
                expects_three.poll_due(now, live, false),
                expected,
                "after {secs} s"
            );
            assert!(!expects_none.poll_due(now, live, false));
        }
    }

    #[test]
    fn isolation_warning_waits_for_dns_caches() {
        let mut warning = IsolationWarning::new(1);
        warning.expect_peer();
        let due = [0, 15, 59, 60].map(|secs| warning.poll_due(Timestamp::from_secs(secs), 1, true));
        assert_eq!(due, [false, false, false, true]);
    }

    #[test]
    fn isolation_warning_names_cause() {
        let mut warning = IsolationWarning::new(3);
        let mut names = BTreeMap::new();
        assert!(
            warning
                .remedy(&names)
                .contains("no node of this cluster responds")
        );
        let addr = "127.0.0.1:26502".parse().unwrap();
        warning.record_refusal(addr, RefusalCode::SecurityMismatch);
        let remedy = warning.remedy(&names);
        for words in [
            "127.0.0.1:26502",
            "SecurityMismatch",
            "set security.enabled",
        ] {
            assert!(remedy.contains(words), "{words}: {remedy}");
        }
        let contact = ContactPoint {
            host: "a.invalid".to_owned(),
            port: 1,
        };
        names.insert(contact, Vec::new());
        assert!(warning.remedy(&names).contains("a.invalid"));
        warning.poll_due(Timestamp::from_secs(1), 2, false);
        assert_eq!(warning.refusal, None, "it was let in");
    }
}
