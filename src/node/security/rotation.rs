//! [`CertRotation`]: the certificates that a node trusts and presents while its certificate files
//! change.
//!
//! ```text
//! new files ─> 1 trust     the new anchors are trusted at once, together with the previous ones
//!              2 present   the new certificate is presented once the members would trust it
//!              3 drop      the previous anchors go when no member needs them, or after the overlap
//! ```
//!
//! The overlap ends only if the previous anchors are needed by a minority. If at least half of the
//! nodes still need them at that time, the newest files are probably incomplete, and the cluster
//! would fall apart. Therefore the overlap starts again.
//!
//! No node waits for another one before it trusts more certificates. Therefore all nodes may get
//! new files at once, or one after the other in any order. The node and the simulator use this
//! type, which reads no files and no clock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::transport::signed_identity;
use phalanx_gossip::member::{Generation, MemberId};
use phalanx_gossip::wire::hello::IdentityClaims;
use phalanx_protocol::membership::{CertificateOffer, LocalCertificate, VerifiedIdentity};
use phalanx_time::Timestamp;
use phalanx_trust::{PeerRole, TlsContext};

/// The maximum safety margin by which a new certificate is presented early. The margin is smaller
/// if little time is left.
const MARGIN_MAX: Duration = Duration::from_secs(5 * 60);
/// The maximum time by which a minority of members can delay a renewed certificate. The CA is the
/// same, so these members need to correct at most a clock or a rule.
const MINORITY_DELAY_MAX: Duration = Duration::from_secs(10 * 60);
/// The number of successive reviews that must find that no member needs the previous anchors.
const IDLE_REVIEWS: u32 = 2;

/// The certificates that a node trusts and presents. See the [module documentation](self).
#[derive(Clone, Debug)]
pub struct CertRotation {
    /// The newest files.
    files: TlsContext,
    /// The previous files, each with the end of its overlap.
    previous: Vec<(TlsContext, Timestamp)>,
    /// The newest files, together with the trusted certificates of the earlier ones.
    merged: TlsContext,
    /// The TLS context in use: the merged anchors and the presented certificate.
    current: TlsContext,
    /// The certificate that our next signed identity will name.
    signing: Option<TlsContext>,
    dependents: AnchorDependents,
    needed_by: Vec<MemberId>,
    idle_reviews: u32,
    /// The time for which the trusted certificates of earlier files count.
    overlap: Duration,
}

/// The members that may need previous anchors, which are those that were known when the files
/// changed. An attacker with a leaked CA key is not among them, so it cannot prolong the trust in
/// that CA.
#[derive(Clone, Debug, Default)]
struct AnchorDependents {
    leaves: BTreeSet<[u8; 32]>,
    generations: BTreeSet<(MemberId, Generation)>,
}

impl AnchorDependents {
    /// Returns whether this member is one of them. A member that restarts still has its
    /// certificate, and a member that renews its certificate is still the same process.
    fn contains(&self, claims: &IdentityClaims) -> bool {
        let generation = (claims.id.clone(), claims.generation);
        self.leaves.contains(&claims.leaf) || self.generations.contains(&generation)
    }

    fn add(&mut self, claims: &IdentityClaims) {
        self.leaves.insert(claims.leaf);
        self.generations
            .insert((claims.id.clone(), claims.generation));
    }
}

/// The result of a review.
#[derive(Debug)]
pub struct TrustAnchorReview {
    dependents: AnchorDependents,
    needed_by: Vec<MemberId>,
    /// The number of nodes that need more than the newest files, including this one, and the number
    /// of the others.
    needing: usize,
    covered: usize,
}

impl TrustAnchorReview {
    /// Returns the members that need the previous anchors.
    #[must_use]
    pub fn needed_by(&self) -> &[MemberId] {
        &self.needed_by
    }
}

impl CertRotation {
    /// Trusts the certificates in these files, and presents their own certificate.
    #[must_use]
    pub fn new(files: TlsContext) -> Self {
        Self {
            current: files.clone(),
            merged: files.clone(),
            files,
            previous: Vec::new(),
            signing: None,
            dependents: AnchorDependents::default(),
            needed_by: Vec::new(),
            idle_reviews: 0,
            overlap: Duration::ZERO,
        }
    }

    /// Replaces the files. The previous anchors stay trusted for `overlap`, or until no member
    /// needs them. `members` are all members that the node remembers.
    pub fn replace(
        &mut self,
        files: TlsContext,
        members: &[Arc<VerifiedIdentity>],
        now: Timestamp,
        overlap: Duration,
    ) {
        let is_new = !files.has_same_certificates(&self.files);
        let previous = std::mem::replace(&mut self.files, files);
        self.overlap = overlap;
        if overlap.is_zero() {
            self.previous.clear();
        } else if is_new {
            self.previous.push((previous, now + overlap));
            members
                .iter()
                .for_each(|member| self.dependents.add(member.claims()));
        }
        self.merge();
    }

    /// Combines the new files with the old trusted certificates.
    fn merge(&mut self) {
        self.idle_reviews = 0;
        let newest_first = self.previous.iter().rev();
        self.merged = newest_first.fold(self.files.clone(), |tls, (previous, _)| {
            tls.with_previous(previous)
        });
        if self.previous.is_empty() {
            self.dependents = AnchorDependents::default();
            self.needed_by.clear();
        }
        self.current = self.merged.with_credentials_of(&self.current);
    }

    /// Returns the TLS context that signs these identity claims. It has the key of the certificate
    /// that the claims name.
    pub fn signer(&mut self, claims: &[u8]) -> TlsContext {
        let leaf = IdentityClaims::decode(claims).map(|claims| claims.leaf);
        let is_named = |tls: &&TlsContext| Ok(*tls.leaf_sha256().as_bytes()) == leaf;
        let previous = self.signing.take();
        let known = [Some(&self.files), Some(&self.current), previous.as_ref()];
        let signer = known
            .into_iter()
            .flatten()
            .find(is_named)
            .unwrap_or(&self.current)
            .clone();
        self.signing = Some(signer.clone());
        signer
    }

    /// Presents the certificate with this hash from now on, because the node's signed identity
    /// names it. Returns whether the certificate has changed.
    pub fn present(&mut self, leaf: &[u8; 32]) -> bool {
        let is_named = |tls: &mut TlsContext| tls.leaf_sha256().as_bytes() == leaf;
        let Some(signing) = self.signing.take_if(is_named) else {
            return false;
        };
        let is_new = self.current.leaf_sha256() != signing.leaf_sha256();
        self.current = self.merged.with_credentials_of(&signing);
        is_new
    }

    /// Finds the members that the newest files alone do not cover. This takes about a tenth of a
    /// millisecond for each member.
    #[must_use]
    pub fn review(&self, members: &[Arc<VerifiedIdentity>], now: Timestamp) -> TrustAnchorReview {
        let mut review = TrustAnchorReview {
            dependents: self.dependents.clone(),
            needed_by: Vec::new(),
            needing: 0,
            covered: 0,
        };
        for member in members {
            let claims = member.claims();
            let is_dependent = self.dependents.contains(claims);
            if is_dependent {
                review.dependents.add(claims);
            }
            let check = |tls: &TlsContext| {
                let chain = &member.signed().chain;
                signed_identity::check_chain(tls, &claims.id, &claims.advertised, chain, now)
            };
            if check(&self.files).is_none() {
                review.covered += 1;
            } else if is_dependent && check(&self.current).is_none() {
                review.needed_by.push(claims.id.clone());
            }
        }
        let is_complete = self.files.lists_own_issuer(now);
        review.covered += usize::from(is_complete);
        review.needing = review.needed_by.len() + usize::from(!is_complete);
        review
    }

    /// Drops the previous anchors if no member needs them any more, or if their time is over.
    /// Returns whether it has dropped them.
    pub fn apply_review(&mut self, review: TrustAnchorReview, now: Timestamp) -> bool {
        let before = self.previous.len();
        self.dependents = review.dependents;
        self.needed_by = review.needed_by;
        // If a node is alone and its files do not list its own issuer, they cover no node. Members
        // that share its certificate are covered.
        let is_idle = self.needed_by.is_empty() && review.covered > 0 && self.offered().is_none();
        self.idle_reviews = if is_idle { self.idle_reviews + 1 } else { 0 };
        if review.needing >= review.covered {
            self.previous
                .iter_mut()
                .filter(|(_, ends)| *ends <= now)
                .for_each(|(_, ends)| *ends = now + self.overlap);
        }
        if self.idle_reviews >= IDLE_REVIEWS {
            self.previous.clear();
        } else {
            self.previous.retain(|(_, ends)| *ends > now);
        }
        let has_changed = self.previous.len() < before;
        if has_changed {
            self.merge();
        }
        has_changed
    }
}

// Views.
impl CertRotation {
    /// Returns the TLS context in use.
    #[must_use]
    pub const fn current(&self) -> &TlsContext {
        &self.current
    }

    /// Returns the TLS context of the newest files alone.
    #[must_use]
    pub const fn files(&self) -> &TlsContext {
        &self.files
    }

    /// Returns the certificate in the files, if the node does not present it yet.
    #[must_use]
    pub fn offered(&self) -> Option<&TlsContext> {
        let is_presented = self.files.leaf_sha256() == self.current.leaf_sha256();
        (!is_presented).then_some(&self.files)
    }

    /// Returns the latest end of the overlap, if there are previous anchors.
    #[must_use]
    pub fn overlap_deadline(&self) -> Option<Timestamp> {
        self.previous.iter().map(|(_, ends)| *ends).max()
    }

    /// Returns the members that needed the previous anchors in the last review.
    #[must_use]
    pub fn needed_by(&self) -> &[MemberId] {
        &self.needed_by
    }

    /// Returns the offer of the new certificate to the state machine. The members verify it every
    /// `retry_interval`.
    #[must_use]
    pub fn offer(&self, now: Timestamp, retry_interval: Duration) -> CertificateOffer {
        let chain = self.files.chain().iter();
        let (due, latest) = self.switch_deadlines(now);
        CertificateOffer {
            certificate: LocalCertificate::from(&self.files),
            chain: chain.map(|one| one.to_vec()).collect(),
            due,
            latest,
            retry_interval,
        }
    }

    /// Returns two deadlines for presenting the new certificate: the one from which a distrusting
    /// minority is overruled, and the final one. Both are now if there is no overlap. They are also
    /// now if the current certificate is revoked, because nodes with the same revocation file no
    /// longer respond. The first is soon if the same CA issued both certificates. Otherwise it is
    /// shortly before the current certificate expires, or before nodes with new files stop trusting
    /// its CA.
    fn switch_deadlines(&self, now: Timestamp) -> (Timestamp, Timestamp) {
        let Some(overlap) = self.previous.iter().map(|(_, ends)| *ends).min() else {
            return (now, now);
        };
        let presented = &self.current;
        if self.files.revokes(presented) {
            return (now, now);
        }
        let listed = self
            .files
            .verify_peer(presented.chain(), PeerRole::Server, now);
        let latest = presented.path_not_after();
        let due = match listed {
            Ok(_) => latest,
            Err(_) => latest.min(overlap),
        };
        // New files may come late. The other nodes then need the rest of the time to get theirs.
        let before = |ends: Timestamp| ends - MARGIN_MAX.min(ends.saturating_since(now) / 10);
        let trusts = |tls: &TlsContext| tls.verify_peer(self.files.chain(), PeerRole::Server, now);
        let is_trusted = self
            .previous
            .iter()
            .all(|(previous, _)| trusts(previous).is_ok());
        let is_renewal = is_trusted && self.files.required_ca() == presented.required_ca();
        let due_max = if is_renewal {
            now + MINORITY_DELAY_MAX
        } else {
            latest
        };
        (before(due).min(due_max), before(latest))
    }
}
