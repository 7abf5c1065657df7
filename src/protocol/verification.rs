//! Schedules identity verification and caches the results.
//!
//! Verification is expensive, and the driver works through its requests one at a time, in order. To
//! keep a flood from delaying everyone else, this module holds identities back once
//! [`VERIFICATIONS_MAX`] from handshakes are outstanding, and allows only one per source address.
//! Identities fetched from members have a separate allowance of the same size. Verified identities
//! are cached until their certificates expire, so each is normally fetched and verified only once.
//!
//! Anyone who has seen an identity can present endless variations of it by padding the chain. An
//! identity from a handshake therefore only outlives its connections if its owner became a member.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::interface::{ChainToVerify, LinkId, MembershipOutput, Outbox, VerificationId};
use crate::wire::hello::{IdentityClaims, IdentityHash, SignedIdentity};
use phalanx_common::{RefusalCode, Timestamp, WallClock};
use phalanx_gossip::member::IdentityDigest;
use phalanx_trust::VerifiedIdentitySignature;

/// Maximum number of verifications that the driver has been asked for but hasn't finished.
///
/// The limit applies separately to identities from handshakes and to those relayed by members.
pub(crate) const VERIFICATIONS_MAX: usize = 16;
/// Maximum number of verified identities to cache.
///
/// Beyond this, the oldest is evicted and will be fetched again if needed. Members' identities
/// aren't affected, since they're stored separately.
pub(crate) const CACHED_IDENTITIES_MAX: usize = 16_384;

/// A signed identity that this node has verified, along with details from its certificate chain.
#[derive(Debug, PartialEq, Eq)]
pub struct VerifiedIdentity {
    signed: SignedIdentity,
    hash: IdentityHash,
    claims: IdentityClaims,
    key: [u8; 32],
    is_id_bound: bool,
    not_after: Timestamp,
    renew_by: Timestamp,
}

impl VerifiedIdentity {
    /// Creates a verified identity, after checking that `proof` really covers `signed`.
    fn new(signed: SignedIdentity, proof: &VerifiedIdentitySignature) -> Result<Self, RefusalCode> {
        let claims =
            IdentityClaims::decode(&signed.claims).map_err(|_| RefusalCode::ProtocolViolation)?;
        let peer = proof.peer();
        if !proof.covers(&signed.claims) || *peer.leaf_sha256().as_bytes() != claims.leaf {
            return Err(RefusalCode::CertificateRejected);
        }
        Ok(Self {
            hash: signed.hash(),
            claims,
            key: *peer.key_sha256().as_bytes(),
            is_id_bound: proof.is_id_bound(),
            not_after: peer.path_not_after(),
            renew_by: peer.renew_by(),
            signed,
        })
    }

    /// Returns the signed identity exactly as it was received, suitable for forwarding to other
    /// members.
    #[must_use]
    pub const fn signed(&self) -> &SignedIdentity {
        &self.signed
    }

    /// Returns the identity's hash.
    #[must_use]
    pub const fn hash(&self) -> IdentityHash {
        self.hash
    }

    /// Returns the identity's decoded claims.
    #[must_use]
    pub const fn claims(&self) -> &IdentityClaims {
        &self.claims
    }

    /// Returns the SHA-256 hash of the certificate's public key. While a member is live, its id is
    /// bound to this key.
    #[must_use]
    pub const fn key(&self) -> &[u8; 32] {
        &self.key
    }

    /// Returns whether a `{memberId}` rule entitles the certificate to this member id, regardless
    /// of its key.
    #[must_use]
    pub const fn is_id_bound(&self) -> bool {
        self.is_id_bound
    }

    /// Returns the earliest expiry time in the certificate chain.
    #[must_use]
    pub const fn not_after(&self) -> Timestamp {
        self.not_after
    }

    /// Returns the earliest time by which a certificate in the chain should be renewed.
    #[must_use]
    pub const fn renew_by(&self) -> Timestamp {
        self.renew_by
    }

    /// Describes `chain` as this identity's member would present it.
    pub(crate) fn presenting(&self, chain: Vec<Vec<u8>>) -> ChainToVerify {
        ChainToVerify {
            id: self.claims.id.clone(),
            advertised: self.claims.advertised.clone(),
            chain,
        }
    }
}

/// Deduplicates verified identities across the nodes in a process. Clones refer to the same store.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdentityInterner(Arc<Mutex<BTreeMap<IdentityDigest, Weak<VerifiedIdentity>>>>);

impl IdentityInterner {
    /// Returns the shared copy of an identity. If no node has stored an equal identity yet,
    /// `verified` becomes the shared copy.
    fn intern(&self, verified: VerifiedIdentity) -> Arc<VerifiedIdentity> {
        let mut interned = self.0.lock();
        let slot = interned.entry(verified.hash.digest()).or_default();
        slot.upgrade()
            .filter(|known| **known == verified)
            .unwrap_or_else(|| {
                let verified = Arc::new(verified);
                *slot = Arc::downgrade(&verified);
                verified
            })
    }
}

#[derive(Debug, Default)]
pub(crate) struct IdentityCache {
    interner: Option<IdentityInterner>,
    verified: BTreeMap<IdentityDigest, Arc<VerifiedIdentity>>,
    oldest_first: VecDeque<IdentityDigest>,
    /// Cached identities that came from handshakes and aren't known to belong to members.
    provisional: BTreeSet<IdentityDigest>,
    from_handshakes: VecDeque<(LinkId, IpAddr, SignedIdentity)>,
    fetched: VecDeque<SignedIdentity>,
    in_flight: BTreeMap<VerificationId, InFlightVerification>,
    started: u64,
    wall_clock: WallClock,
}

/// Who is waiting for a verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VerifyWaiter {
    /// A handshake, identified by its connection and source address.
    Link(LinkId, IpAddr),
    /// The records that refer to a fetched or re-verified identity.
    Records,
}

#[derive(Debug)]
pub(crate) struct VerifyResult {
    pub(crate) waiter: VerifyWaiter,
    pub(crate) digest: IdentityDigest,
    pub(crate) claims: Option<IdentityClaims>,
    pub(crate) outcome: Result<(), RefusalCode>,
}

#[derive(Debug)]
struct InFlightVerification {
    waiter: VerifyWaiter,
    signed: SignedIdentity,
    /// Set if the truststore changed after verification began, which invalidates the result.
    is_outdated: bool,
}

impl IdentityCache {
    pub(crate) fn set_interner(&mut self, interner: IdentityInterner) {
        self.interner = Some(interner);
    }

    pub(crate) const fn set_wall_clock(&mut self, wall_clock: WallClock) {
        self.wall_clock = wall_clock;
    }

    /// Verifies the identity that a peer presented in a handshake.
    pub(crate) fn verify_presented(
        &mut self,
        outbox: &mut Outbox,
        link: LinkId,
        source: IpAddr,
        signed: SignedIdentity,
    ) {
        self.from_handshakes.push_back((link, source, signed));
        self.start_queued(outbox);
    }

    /// Verifies an identity relayed by another member.
    pub(crate) fn verify_fetched(&mut self, outbox: &mut Outbox, signed: SignedIdentity) {
        self.fetched.push_back(signed);
        self.start_queued(outbox);
    }

    /// Returns whether enough fetched identities are queued to keep the driver busy for now.
    pub(crate) fn has_backlog(&self) -> bool {
        self.fetched.len() > 4 * VERIFICATIONS_MAX
    }

    pub(crate) fn is_verifying_fetched(&self) -> bool {
        let mut in_flight = self.in_flight.values();
        !self.fetched.is_empty() || in_flight.any(|it| it.waiter == VerifyWaiter::Records)
    }

    /// Hands queued identities to the driver, up to [`VERIFICATIONS_MAX`] of each kind.
    pub(crate) fn start_queued(&mut self, outbox: &mut Outbox) {
        while let Some((id, signed)) = self.start_next() {
            outbox.push_back(MembershipOutput::VerifyIdentity {
                id,
                signed_identity: signed,
            });
        }
    }

    fn start_next(&mut self) -> Option<(VerificationId, SignedIdentity)> {
        let (waiter, signed) = self.next_from_handshake().or_else(|| self.next_fetched())?;
        let id = VerificationId(self.started);
        self.started += 1;
        let in_flight = InFlightVerification {
            waiter,
            signed: signed.clone(),
            is_outdated: false,
        };
        self.in_flight.insert(id, in_flight);
        Some((id, signed))
    }

    /// Completes a verification. Returns `None` if the id is unknown, or if the truststore has
    /// changed and the identity was requeued.
    pub(crate) fn finish(
        &mut self,
        id: VerificationId,
        outcome: Result<VerifiedIdentitySignature, RefusalCode>,
    ) -> Option<VerifyResult> {
        let InFlightVerification {
            waiter,
            signed,
            is_outdated,
        } = self.in_flight.remove(&id)?;
        if is_outdated {
            match waiter {
                VerifyWaiter::Link(link, source) => {
                    self.from_handshakes.push_front((link, source, signed))
                }
                VerifyWaiter::Records => self.fetched.push_front(signed),
            }
            return None;
        }
        let digest = signed.hash().digest();
        let claims = IdentityClaims::decode(&signed.claims).ok();
        let verified = outcome.and_then(|proof| VerifiedIdentity::new(signed, &proof));
        if verified.is_err() {
            // Evict any earlier success, since only the latest verdict counts.
            self.forget(&digest);
        } else if waiter != VerifyWaiter::Records {
            self.provisional.insert(digest);
        }
        let verified = verified.map(|verified| match &self.interner {
            Some(interner) => interner.intern(verified),
            None => Arc::new(verified),
        });
        Some(VerifyResult {
            waiter,
            digest,
            claims,
            outcome: verified.map(|verified| self.insert(digest, verified)),
        })
    }

    /// Dequeues a closed connection's identity. If the driver already has it, it counts towards
    /// the limit until the result arrives.
    pub(crate) fn cancel(&mut self, link: LinkId) {
        self.from_handshakes
            .retain(|(waiting, _, _)| *waiting != link);
    }

    /// Clears the cache and invalidates in-flight verifications after a truststore change.
    pub(crate) fn clear(&mut self) {
        self.verified.clear();
        self.oldest_first.clear();
        for in_flight in self.in_flight.values_mut() {
            in_flight.is_outdated = true;
        }
    }

    /// Drops the identities from handshakes that neither a member nor an open connection uses.
    pub(crate) fn prune(
        &mut self,
        is_member: impl Fn(&IdentityDigest) -> bool,
        connected: impl Iterator<Item = IdentityDigest>,
    ) {
        let mut unused = std::mem::take(&mut self.provisional);
        unused.retain(|digest| !is_member(digest));
        if unused.is_empty() {
            return;
        }
        self.provisional = connected.filter(|digest| unused.remove(digest)).collect();
        for digest in unused {
            self.forget(&digest);
        }
    }

    fn forget(&mut self, digest: &IdentityDigest) {
        if self.verified.remove(digest).is_some() {
            self.oldest_first.retain(|other| other != digest);
        }
    }

    #[cfg(test)]
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Looks up an unexpired identity by its full hash.
    pub(crate) fn get(
        &self,
        now: Timestamp,
        hash: &IdentityHash,
    ) -> Option<&Arc<VerifiedIdentity>> {
        let verified = self.find(now, &hash.digest())?;
        (verified.hash == *hash).then_some(verified)
    }

    /// Looks up an unexpired identity by its digest.
    pub(crate) fn find(
        &self,
        now: Timestamp,
        digest: &IdentityDigest,
    ) -> Option<&Arc<VerifiedIdentity>> {
        let verified = self.verified.get(digest)?;
        (self.wall_clock.to_wall_time(now) <= verified.not_after).then_some(verified)
    }

    fn next_from_handshake(&mut self) -> Option<(VerifyWaiter, SignedIdentity)> {
        let busy: Vec<_> = self
            .in_flight
            .values()
            .filter_map(|entry| match entry.waiter {
                VerifyWaiter::Link(_, source) => Some(source),
                VerifyWaiter::Records => None,
            })
            .collect();
        let next = self
            .from_handshakes
            .iter()
            .position(|(_, source, _)| !busy.contains(source))
            .filter(|_| busy.len() < VERIFICATIONS_MAX)?;
        let (link, source, signed) = self.from_handshakes.remove(next)?;
        Some((VerifyWaiter::Link(link, source), signed))
    }

    fn next_fetched(&mut self) -> Option<(VerifyWaiter, SignedIdentity)> {
        let is_fetched = |entry: &&InFlightVerification| entry.waiter == VerifyWaiter::Records;
        if self.in_flight.values().filter(is_fetched).count() >= VERIFICATIONS_MAX {
            return None;
        }
        Some((VerifyWaiter::Records, self.fetched.pop_front()?))
    }

    fn insert(&mut self, digest: IdentityDigest, verified: Arc<VerifiedIdentity>) {
        if self.verified.insert(digest, verified).is_none() {
            self.oldest_first.push_back(digest);
        }
        if self.verified.len() > CACHED_IDENTITIES_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.verified.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use phalanx_gossip::member::{Generation, MemberId};

    fn verified_identity(not_after: u64) -> VerifiedIdentity {
        let claims = IdentityClaims {
            cluster: "blue".into(),
            id: MemberId::new("1").unwrap(),
            generation: Generation::new(1),
            serial: 0,
            gossip_key: [0; 32],
            agreement_key: [0; 32],
            advertised: String::new(),
            leaf: [0; 32],
            quic: None,
        };
        let signed = SignedIdentity {
            claims: Vec::new(),
            chain: Vec::new(),
            scheme: 0,
            signature: Vec::new(),
        };
        VerifiedIdentity {
            hash: signed.hash(),
            signed,
            claims,
            key: [0; 32],
            is_id_bound: false,
            not_after: Timestamp::from_secs(not_after),
            renew_by: Timestamp::ZERO,
        }
    }

    #[test]
    fn only_equal_verified_identities_share_one_allocation() {
        let interner = IdentityInterner::default();
        let one = interner.clone().intern(verified_identity(9));
        assert!(Arc::ptr_eq(&one, &interner.intern(verified_identity(9))));
        // A node with a different truststore may build a different path for the same identity.
        let other = interner.intern(verified_identity(8));
        assert_eq!((one.not_after.as_secs(), other.not_after.as_secs()), (9, 8));
    }

    #[test]
    fn full_cache_evicts_oldest_identity() {
        let digest = |n: u64| {
            let mut bytes = [0; 16];
            bytes[..8].copy_from_slice(&n.to_le_bytes());
            IdentityDigest(bytes)
        };
        let verified = Arc::new(verified_identity(9));
        let mut cache = IdentityCache::default();
        let last = CACHED_IDENTITIES_MAX as u64;
        for n in (0..=last).chain([last]) {
            cache.insert(digest(n), Arc::clone(&verified));
        }
        assert_eq!(
            (cache.verified.len(), cache.oldest_first.len()),
            (CACHED_IDENTITIES_MAX, CACHED_IDENTITIES_MAX)
        );
        assert!(cache.find(Timestamp::ZERO, &digest(0)).is_none());
        assert!(cache.find(Timestamp::from_secs(9), &digest(last)).is_some());
        let later = Timestamp::from_secs(10);
        assert!(
            cache.find(later, &digest(last)).is_none(),
            "the identity should have expired"
        );
    }
}
