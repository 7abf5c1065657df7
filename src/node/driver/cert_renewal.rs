//! Certificates that change while the node runs. The
//! [`CertReloader`](crate::driver::cert_reload::CertReloader) loads them. The state machine finds
//! out when the members would trust a new one. The driver then lets TLS present it, as soon as the
//! node's signed identity names it.

use std::time::Duration;

use super::Driver;
use crate::driver::cert_reload::{Presented, log_presented};
use crate::error::ReloadError;
use crate::state::command::{ReloadOutcome, ReloadReplySender};
use crate::state::message_layer::LayerEvent;
use crate::transport::TransportSecurity;
use phalanx_gossip::wire::hello::{IdentityClaims, SignedIdentity};
use phalanx_protocol::membership::{EnvironmentChange, Membership, PendingCertificate};
use phalanx_time::{UtcDateTime, WallClock};
use phalanx_trust::TlsContext;

/// The smallest change of the wall clock after which certificates are verified again.
const CLOCK_STEP: Duration = Duration::from_secs(5);

/// The steps of a renewal that were already logged.
#[derive(Debug)]
pub(super) struct RenewalLogState {
    /// The interval at which members verify the new certificate again.
    retry_interval: Duration,
    /// The callers that wait for the first round of verification, each with the certificate that
    /// the node presented before.
    callers: Vec<(ReloadReplySender, [u8; 32])>,
    /// The pending certificate, and the number of completed verification rounds.
    reported: Option<([u8; 32], u32)>,
    /// The last text in the log.
    last_warning: String,
}

impl RenewalLogState {
    pub(super) const fn new(retry_interval: Duration) -> Self {
        Self {
            retry_interval,
            callers: Vec::new(),
            reported: None,
            last_warning: String::new(),
        }
    }
}

impl Driver {
    /// Tells the state machine if the wall clock was set. If this node's own certificate is not
    /// valid at the new time, the new time is probably wrong.
    pub(super) fn check_wall_clock(&mut self) {
        let wall_time = self.clock.wall();
        let wall_clock = WallClock::new(self.clock.now(), wall_time);
        let step = wall_clock.jump_since(&self.wall_clock);
        if step < CLOCK_STEP {
            return;
        }
        self.wall_clock = wall_clock;
        let secs = step.as_secs();
        let is_valid = |tls: TlsContext| (tls.not_before()..=tls.not_after()).contains(&wall_time);
        if self.shared.tls().is_none_or(is_valid) {
            tracing::info!("system clock jumped by {secs} s; verifying all certificates again");
        } else {
            tracing::warn!(
                "system clock jumped by {secs} s and is probably wrong, since this node's \
                 certificate is not valid at the new time"
            );
        }
        self.feed(|core, now| {
            core.handle_environment_change(now, EnvironmentChange::WallClock(wall_clock))
        });
    }

    /// Handles the node's own signed identity. If it names a new certificate, TLS presents that
    /// from now on. Earlier, another node would see a certificate that no signed identity names
    /// yet.
    pub(super) fn handle_signed_identity(&mut self, identity: SignedIdentity) {
        let claims = IdentityClaims::decode(&identity.claims);
        self.feed(|core, now| core.handle_signed(now, identity));
        let Ok(IdentityClaims { leaf, .. }) = claims else {
            return;
        };
        let presented = {
            let mut guard = self.shared.rotation();
            let rotation = guard.as_mut();
            rotation
                .and_then(|rotation| rotation.present(&leaf).then(|| rotation.current().clone()))
        };
        if let Some(tls) = presented {
            log_presented(&tls, Presented::Renewed);
            self.dial_config
                .security
                .send_replace(TransportSecurity::Tls(tls));
            let changed = LayerEvent::CertificateChanged(leaf);
            self.shared.messaging.notify(changed);
        }
    }

    /// Handles the result of a reload. The node may trust other certificates, or its files may have
    /// another certificate to present. After an error, nothing has changed.
    pub(super) fn handle_reload(
        &mut self,
        result: Result<(), ReloadError>,
        reply: Option<ReloadReplySender>,
    ) {
        if let Err(error) = result {
            if let Some(reply) = reply {
                // The caller may have stopped waiting.
                let _ = reply.send(Err(error));
            }
            return;
        }
        let retry_interval = self.renewal.retry_interval;
        let (tls, offer) = {
            let guard = self.shared.rotation();
            let rotation = guard
                .as_ref()
                .expect("only TLS nodes have certificate files");
            (
                rotation.current().clone(),
                rotation.offer(self.clock.wall(), retry_interval),
            )
        };
        if let Some(reply) = reply {
            let presented = *tls.leaf_sha256().as_bytes();
            self.renewal.callers.push((reply, presented));
        }
        self.dial_config
            .security
            .send_replace(TransportSecurity::Tls(tls));
        self.feed(Membership::reload_tls);
        self.feed(|core, now| core.offer_certificate(now, offer));
    }

    /// Reports the progress of a new certificate to the log and to callers.
    pub(super) fn report_renewal(&mut self) {
        let core = self.shared.core();
        let waiting = core.certificates().pending();
        let state = waiting.map(|waiting| (waiting.leaf, waiting.rounds));
        let is_checked = state.is_none_or(|(_, rounds)| rounds > 0);
        if state == self.renewal.reported && (self.renewal.callers.is_empty() || !is_checked) {
            return;
        }
        let waiting = waiting.cloned();
        drop(core);
        self.renewal.reported = state;
        let text = waiting.as_ref().map(waiting_reason).unwrap_or_default();
        if text != self.renewal.last_warning && !text.is_empty() {
            tracing::warn!("still presenting the old certificate: {text}");
        }
        self.renewal.last_warning = text;
        if is_checked {
            for (reply, before) in std::mem::take(&mut self.renewal.callers) {
                let _ = reply.send(Ok(self.reload_outcome(waiting.as_ref(), before)));
            }
        }
    }

    fn reload_outcome(
        &self,
        waiting: Option<&PendingCertificate>,
        before: [u8; 32],
    ) -> ReloadOutcome {
        let guard = self.shared.rotation();
        let rotation = guard
            .as_ref()
            .expect("only TLS nodes have certificate files");
        let files = rotation.files();
        ReloadOutcome {
            is_renewed: waiting.is_none() && *files.leaf_sha256().as_bytes() != before,
            subject: files.subject(),
            not_after: files.not_after(),
            anchors: rotation.current().anchor_count(),
            previous_anchors: rotation.current().previous_anchors().count(),
            waiting_for: waiting
                .map(|waiting| waiting.rejected_by.keys().cloned().collect())
                .unwrap_or_default(),
            deadline: waiting.map(|waiting| waiting.latest),
        }
    }
}

/// Returns why a new certificate is still pending. The text is empty before the first round.
fn waiting_reason(waiting: &PendingCertificate) -> String {
    if waiting.rounds == 0 {
        return String::new();
    }
    let distrusting: Vec<_> = waiting
        .rejected_by
        .iter()
        .map(|(id, fault)| format!("{id} ({})", fault.code))
        .collect();
    let cause = if distrusting.is_empty() {
        "no member has responded".to_owned()
    } else {
        format!(
            "the new one is not trusted by member {}",
            distrusting.join(", ")
        )
    };
    format!(
        "{cause}; switching by {} at the latest",
        UtcDateTime(waiting.latest)
    )
}
