//! [`CertReloader`]: loads certificate files again when they change while the node runs.
//!
//! The reloader owns the TLS configuration. It serializes all changes of certificates and settings,
//! so an older read never replaces a newer one. [`CertRotation`] decides when the node uses the new
//! files.
//!
//! It compares the contents of the files, and does not watch their names. If an orchestrator mounts
//! secrets, the file is a link through a directory that is replaced as a whole. A program that
//! watches the file does not notice that. Files are replaced one by one. Therefore a change counts
//! only after the files have stayed the same for a moment, and if key, certificate and trusted
//! certificates belong together. Otherwise nothing changes, and the files are read again until they
//! are valid.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::sleep;

use super::tasks::TaskResult;
use crate::error::ReloadError;
use crate::runtime::clock::NodeClock;
use crate::security::rotation::CertRotation;
use crate::state::command::{ReloadRequest, TrustOverlap};
use crate::state::shared::NodeState;
use crate::transport::signed_identity;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::membership::VerifiedIdentity;
use phalanx_time::{ErrorChain, Timestamp, UtcDateTime};
use phalanx_trust::{CertLoadError, TlsConfig, TlsContext, TlsWarning};

/// The time without a change after which files are loaded.
pub(crate) const DEBOUNCE_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of requests that wait for the reloader.
pub(crate) const REQUESTS_MAX: usize = 8;
/// Minimum delay between reviews of the previous anchors, per member, since a review verifies
/// them all. Scaling the measured duration instead would let one stall keep an old CA trusted for
/// a hundred times as long.
const REVIEW_DELAY_PER_MEMBER: Duration = Duration::from_millis(10);

/// The interval between warnings about members that still need previous anchors.
const REMINDER_INTERVAL: Duration = Duration::from_secs(86_400);

/// Loads changed certificates while the node runs. See the [module documentation](self).
pub(crate) struct CertReloader {
    /// The current settings, which are the paths of the files and the identity rules.
    pub(crate) options: TlsConfig,
    /// The SHA-256 of the contents of the files, read before they were last loaded.
    pub(crate) loaded: Option<[u8; 32]>,
    /// The interval at which the files are polled.
    pub(crate) interval: Duration,
    /// The maximum time for which previous anchors stay trusted.
    pub(crate) overlap: Duration,
    pub(crate) clock: NodeClock,
    pub(crate) requests: mpsc::Receiver<ReloadRequest>,
    pub(crate) shared: Arc<NodeState>,
}

impl CertReloader {
    /// Loads the files whenever their contents change, and on request.
    pub(crate) async fn run(mut self, results: mpsc::Sender<TaskResult>) {
        let mut changing = None;
        let mut last_error = String::new();
        let mut review_at = self.clock.now();
        let mut remind_at = review_at;
        loop {
            let delay = match changing {
                Some(_) => self.interval.min(DEBOUNCE_DELAY),
                None => self.interval,
            };
            let request = tokio::select! {
                biased;
                Some(request) = self.requests.recv() => request,
                () = sleep(delay) => {
                    let hash = self.hash_files(&self.options).await;
                    if hash == self.loaded {
                        changing = None;
                        if !std::mem::take(&mut last_error).is_empty() {
                            tracing::info!("certificate files are valid again and match the \
                                certificates in use");
                        }
                        let started = self.clock.now();
                        if started >= review_at {
                            let is_reminder = started >= remind_at;
                            if is_reminder {
                                remind_at = started + REMINDER_INTERVAL;
                            }
                            self.review(&results, is_reminder).await;
                            let members = self.shared.core().members().count();
                            let members = u32::try_from(members).unwrap_or(u32::MAX);
                            review_at = started + REVIEW_DELAY_PER_MEMBER * members;
                        }
                        continue;
                    }
                    if changing.replace(hash) != Some(hash) {
                        continue;
                    }
                    ReloadRequest::default()
                }
            };
            changing = None;
            let reply = request.reply;
            let options = request
                .options
                .map_or_else(|| self.options.clone(), |options| *options);
            let hash = self.hash_files(&options).await;
            let Some(result) = self.load(&options, request.overlap).await else {
                return;
            };
            match &result {
                Ok(()) => {
                    (self.options, self.loaded) = (options, hash);
                    last_error.clear();
                }
                Err(error) => {
                    // Files with an error are read again at every check, because they may become
                    // valid without a change.
                    let error = ErrorChain(error).to_string();
                    if reply.is_some() || error != last_error {
                        tracing::error!(
                            %error,
                            "failed to reload certificates; keeping the current ones"
                        );
                    }
                    // If the current files are refused, the cause is not in these files.
                    if hash != self.loaded {
                        last_error = error;
                    }
                }
            }
            let _ = results.send(TaskResult::TlsReloaded(result, reply)).await;
        }
    }

    /// Reads the files and begins to use them. Returns `None` if the runtime ends.
    async fn load(
        &self,
        options: &TlsConfig,
        overlap: TrustOverlap,
    ) -> Option<Result<(), ReloadError>> {
        let options = options.clone();
        let shared = Arc::clone(&self.shared);
        let overlap = match overlap {
            TrustOverlap::Keep => self.overlap,
            TrustOverlap::Skip => Duration::ZERO,
        };
        let clock = self.clock.clone();
        let now = self.clock.wall();
        let load = move || {
            let current = shared.tls().expect("only TLS nodes have certificate files");
            let (files, warnings) = load_files(&options, &current, now)?;
            let files = clock.with_runtime(&files);
            for warning in warnings {
                tracing::warn!("{warning}");
            }
            let members = shared.verified_identities();
            let replace = |rotation: &mut CertRotation| {
                rotation.replace(files.clone(), &members, now, overlap)
            };
            let mut next = shared
                .rotation()
                .clone()
                .expect("only TLS nodes have certificate files");
            replace(&mut next);
            if !(overlap.is_zero() && has_peer_with_same_files(&shared, &files)) {
                ensure_some_member_trusted(&shared, next.current(), now)?;
            }
            let mut guard = shared.rotation();
            let rotation = guard
                .as_mut()
                .expect("only TLS nodes have certificate files");
            replace(rotation);
            match rotation.offered() {
                None => log_presented(rotation.current(), Presented::Unchanged),
                Some(_) => {
                    let (anchors, previous) = anchor_counts(rotation.current());
                    tracing::info!(anchors, previous, "now trusting the new certificates");
                }
            }
            Ok(())
        };
        self.clock.runtime.run_blocking(load).await
    }

    /// Drops previous anchors that no member needs any more. Logs a warning for each member that
    /// needs them. A reminder names all of them again.
    async fn review(&self, results: &mpsc::Sender<TaskResult>, is_reminder: bool) {
        let shared = Arc::clone(&self.shared);
        let file = self.options.ca_file().display().to_string();
        let now = self.clock.wall();
        let review = move || {
            let rotation = shared.rotation().clone()?;
            rotation.overlap_deadline()?;
            let review = rotation.review(&shared.verified_identities(), now);
            let needed_by = review.needed_by();
            let is_new = |id| is_reminder || !rotation.needed_by().contains(id);
            if needed_by.iter().any(is_new) {
                let members: Vec<_> = needed_by.iter().map(ToString::to_string).collect();
                let members = members.join(", ");
                let ends = UtcDateTime(rotation.overlap_deadline()?);
                let authorities: Vec<_> = rotation.current().previous_anchors().collect();
                let authorities: Vec<_> = authorities.iter().map(|one| &*one.subject).collect();
                let authorities = authorities.join("; ");
                tracing::warn!(
                    %members, %authorities, %ends,
                    "some members still depend on old CAs. To keep them, issue them new \
                     certificates or add their CA back to {file}. To expel them now, run `phalanx \
                     certs reload --no-overlap` (reload_tls_without_overlap in Rust) on every \
                     remaining node"
                );
            }
            let has_changed = shared.rotation().as_mut()?.apply_review(review, now);
            has_changed.then(|| {
                rotation
                    .current()
                    .previous_anchors()
                    .filter(|anchor| anchor.is_ca)
                    .map(|anchor| anchor.subject)
                    .collect()
            })
        };
        let dropped: Option<Option<Vec<String>>> = self.clock.runtime.run_blocking(review).await;
        if let Some(subjects) = dropped.flatten() {
            // After an ordinary renewal, only the node's own previous certificate is dropped.
            if !subjects.is_empty() {
                let subjects = subjects.join("; ");
                tracing::info!("stopped trusting old CAs: {subjects}");
            }
            let _ = results.send(TaskResult::TlsReloaded(Ok(()), None)).await;
        }
    }

    /// Returns the SHA-256 of the contents of the files.
    async fn hash_files(&self, options: &TlsConfig) -> Option<[u8; 32]> {
        let options = options.clone();
        let contents = move || options.contents_sha256();
        self.clock.runtime.run_blocking(contents).await
    }
}

/// Loads the certificate files, tolerating an expired certificate if the node already uses it.
///
/// Certificates that were issued together also expire together, and a node that is kept despite
/// its own must still be able to revoke others.
fn load_files(
    options: &TlsConfig,
    current: &TlsContext,
    now: Timestamp,
) -> Result<(TlsContext, Vec<TlsWarning>), CertLoadError> {
    TlsContext::load(options, now).or_else(|error| {
        if now > current.not_after()
            && let Ok((files, _)) = TlsContext::load(options, current.not_after())
            && files.leaf_sha256() == current.leaf_sha256()
        {
            // The warnings would describe the certificate as still valid.
            Ok((files, Vec::new()))
        } else {
            Err(error)
        }
    })
}

/// How the certificate that the node presents compares with the one it presented before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presented {
    Unchanged,
    Renewed,
}

/// Logs the certificate that the node now presents.
pub(crate) fn log_presented(tls: &TlsContext, presented: Presented) {
    let is_renewed = presented == Presented::Renewed;
    let subject = tls.subject();
    let until = UtcDateTime(tls.not_after());
    let (anchors, previous) = anchor_counts(tls);
    tracing::info!(is_renewed, %subject, %until, anchors, previous, "the certificate files are loaded");
}

/// Returns the number of trusted certificates, and the number of them that are no longer in the
/// files.
fn anchor_counts(tls: &TlsContext) -> (usize, usize) {
    (tls.anchor_count(), tls.previous_anchors().count())
}

/// Returns whether another member has such files too. That member would trust this node's new
/// certificate, and will soon present a new one itself.
fn has_peer_with_same_files(shared: &NodeState, files: &TlsContext) -> bool {
    let core = shared.core();
    let waiting = core.certificates().pending();
    waiting.is_some_and(|waiting| {
        waiting.allowed_by > 0 && waiting.leaf == *files.leaf_sha256().as_bytes()
    })
}

/// Rejects a reload after which the node would trust no member. This can happen without an overlap,
/// or with new identity rules.
fn ensure_some_member_trusted(
    shared: &NodeState,
    next: &TlsContext,
    now: Timestamp,
) -> Result<(), ReloadError> {
    let members: Vec<Arc<VerifiedIdentity>> = {
        let core = shared.core();
        core.certificates().live().cloned().collect()
    };
    let current = shared.tls().expect("only TLS nodes have certificate files");
    let is_trusted = |tls: &TlsContext, member: &Arc<VerifiedIdentity>| {
        signed_identity::verify(tls, member.signed(), now).is_ok()
    };
    if members.iter().any(|member| is_trusted(next, member)) {
        return Ok(());
    }
    // The operator wants to exclude members whose certificates are revoked.
    let is_revoked = |member: &Arc<VerifiedIdentity>| {
        let verdict = signed_identity::verify(next, member.signed(), now);
        verdict.is_err_and(|rejected| rejected.code == RefusalCode::CertificateRevoked)
    };
    match members
        .iter()
        .filter(|member| is_trusted(&current, member) && !is_revoked(member))
        .count()
    {
        0 => Ok(()),
        members => Err(ReloadError::WouldDistrustAllMembers { members }),
    }
}
