//! Dry runs of joins, for `phalanx doctor`.
//!
//! | module | owns |
//! |---|---|
//! | `report`, `own_certificate` | the results |
//! | `clock_skew` | differences between clocks |

pub(crate) mod clock_skew;
pub(crate) mod own_certificate;
pub(crate) mod report;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tokio::sync::mpsc;

use self::clock_skew::{ClockSkew, ClockSkewEvidence, diagnose};
use self::own_certificate::OwnCertificate;
use self::report::{DryRunAttempt, DryRunFailure};
use super::Driver;
use crate::telemetry::log::LoggedRefusal;
use crate::transport::LinkError;
use crate::transport::handshake::SecuredStream;
use phalanx_gossip::member::ContactPoint;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::admission::JoinOutcome;
use phalanx_protocol::membership::DryRunOutcome;
use phalanx_time::{ErrorChain, Timestamp};

/// The dry runs in progress.
pub(super) struct DryRunTracker {
    certificate: Option<OwnCertificate>,
    /// The results of the dials. Each has the failure that is reported if the join gets no further.
    dialed: BTreeMap<SocketAddr, (DryRunAttempt, DryRunFailure)>,
    results: mpsc::UnboundedSender<DryRunAttempt>,
}

impl Driver {
    /// Runs a node that makes a dry run of a join at each address. Returns the receiver of the
    /// results. `names` has the contact points that resolve to the addresses.
    pub(crate) fn dry_run_joins(
        mut self,
        names: BTreeMap<ContactPoint, Vec<SocketAddr>>,
        addrs: Vec<SocketAddr>,
    ) -> mpsc::UnboundedReceiver<DryRunAttempt> {
        let (sender, results) = mpsc::unbounded_channel();
        self.resolved = names;
        self.dry_run = Some(DryRunTracker {
            certificate: self.shared.tls().as_ref().map(OwnCertificate::from),
            dialed: BTreeMap::new(),
            results: sender,
        });
        tokio::spawn(self.run(|core, now| core.dry_run(now, addrs)));
        results
    }
}

impl DryRunTracker {
    /// Records the result of a dial.
    pub(super) fn record_dial(
        &mut self,
        now: Timestamp,
        addr: SocketAddr,
        result: &Result<SecuredStream, LinkError>,
    ) {
        let mut attempt = DryRunAttempt::new(Some(addr));
        let mut failure = DryRunFailure::new();
        match result {
            Ok(secured) => {
                attempt.session = secured.session;
                attempt.certificate.clone_from(&secured.peer);
                failure.step = "authenticate";
            }
            Err(error) => {
                if error.code != RefusalCode::Unreachable {
                    failure.step = "secure";
                }
                failure.by_us = !error.is_peer_alert();
                let source = error.source.as_ref();
                failure.detail = source.map(|source| ErrorChain(source).to_string());
                attempt.skew = error.certificate_error().and_then(|cert_error| {
                    self.diagnose(now, ClockSkewEvidence::PeerCertificate(cert_error))
                });
            }
        }
        self.dialed.insert(addr, (attempt, failure));
    }

    /// Records that the contact point failed the TLS handshake after this node had finished its part.
    pub(super) fn record_late_alert(&mut self, addr: SocketAddr) {
        if let Some((_, failure)) = self.dialed.get_mut(&addr) {
            failure.step = "secure";
            failure.by_us = false;
        }
    }

    /// Reports the result of a dry run. `refusal` has the facts that the log knows about the
    /// connection.
    pub(super) fn finish(&mut self, now: Timestamp, join: DryRunOutcome, refusal: LoggedRefusal) {
        let dialed = self.dialed.remove(&join.addr);
        let (mut attempt, mut failure) =
            dialed.unwrap_or_else(|| (DryRunAttempt::new(Some(join.addr)), DryRunFailure::new()));
        let is_lost = matches!(join.outcome, JoinOutcome::Unreachable { .. });
        if failure.step == "authenticate" && !is_lost {
            failure.by_us = refusal.by_us;
            failure.detail = refusal.detail;
        } else if failure.step == "secure" && !failure.by_us {
            // An alert explains little, but the log may know more, such as the CA that the peer lacks.
            failure.detail = failure.detail.or(refusal.detail);
        }
        if let Some(peer) = join.peer {
            failure.step = "validate";
            attempt.member = Some(peer.id);
            attempt.origin = peer.origin;
        }
        let (refused, clock) = match join.outcome {
            JoinOutcome::DryRun {
                clock,
                refused,
                dialed_back,
            } => {
                let refused = refused.map(|(code, cause)| (code, cause, dialed_back));
                (refused, Some(ClockSkewEvidence::PeerClock(clock)))
            }
            JoinOutcome::Refused {
                code,
                cause,
                dialed_back,
                ..
            } => (Some((code, cause, dialed_back)), None),
            JoinOutcome::Busy { code, .. } | JoinOutcome::Unreachable { code } => {
                (Some((code, None, None)), None)
            }
            JoinOutcome::OwnAddress => {
                attempt.is_itself = true;
                (None, None)
            }
            JoinOutcome::Joined | JoinOutcome::Retry { .. } => {
                unreachable!("a dry run never joins or retries")
            }
        };
        let mut evidence = clock;
        if let Some((code, cause, dialed_back)) = refused {
            if code == RefusalCode::DialBackFailed {
                failure.step = "dial back";
            }
            if code == RefusalCode::SecurityMismatch {
                let has_tls = self.certificate.is_some();
                failure.detail = Some(code.local_meaning(has_tls).to_owned());
            }
            // TLS has a single alert for expired and not yet valid, so it can't tell whose clock is
            // ahead.
            if !failure.by_us && failure.step != "secure" {
                evidence = evidence.or(Some(ClockSkewEvidence::Refusal(code)));
            }
            attempt.failure = Some(DryRunFailure {
                code,
                cause,
                dialed_back,
                ..failure
            });
        }
        let skew = evidence.and_then(|evidence| self.diagnose(now, evidence));
        attempt.skew = attempt.skew.or(skew);
        // There is no receiver if the doctor was interrupted.
        let _ = self.results.send(attempt);
    }

    fn diagnose(&self, now: Timestamp, evidence: ClockSkewEvidence<'_>) -> Option<ClockSkew> {
        diagnose(now, self.certificate.as_ref(), evidence)
    }
}
