//! [`IdentityCache`] has the identities that this node has verified, and those that wait for
//! verification.
//!
//! Verification is expensive, so its concurrency is limited. Peers in a handshake share
//! [`VERIFICATIONS_MAX`] slots, with at most one for each source. Identities that the parent has
//! fetched from members have as many slots of their own. All others wait in two queues. A verified
//! identity is cached until its certificates expire, so that the node fetches and verifies it only
//! once.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::action::{AdmissionAction, VerificationId};
use super::link::LinkId;
use phalanx_gossip::member::IdentityDigest;
use phalanx_gossip::wire::hello::{IdentityClaims, IdentityHash, SignedIdentity};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::{Timestamp, WallClock};
use phalanx_trust::VerifiedIdentitySignature;

/// The maximum number of concurrent verifications of identities from peers in a handshake. The same
/// limit applies separately to identities that members pass on.
pub const VERIFICATIONS_MAX: usize = 16;
/// The maximum number of verified identities in memory. If there are more, the oldest is dropped,
/// and fetched again when it is needed. The parent stores those of its members itself.
pub const CACHED_IDENTITIES_MAX: usize = 16_384;

/// A signed identity that this node has verified, and data that follows from it.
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
    /// Creates a verified identity if the proof belongs to it.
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

    /// Returns the signed identity as it was received. Forward it unchanged.
    #[must_use]
    pub const fn signed(&self) -> &SignedIdentity {
        &self.signed
    }

    /// Returns its hash.
    #[must_use]
    pub const fn hash(&self) -> IdentityHash {
        self.hash
    }

    /// Returns its claims.
    #[must_use]
    pub const fn claims(&self) -> &IdentityClaims {
        &self.claims
    }

    /// Returns SHA-256 of the public key in its certificate. A live member's id is bound to it.
    #[must_use]
    pub const fn key(&self) -> &[u8; 32] {
        &self.key
    }

    /// Returns whether an identity rule allows this certificate for this id, with any key.
    #[must_use]
    pub const fn is_id_bound(&self) -> bool {
        self.is_id_bound
    }

    /// Returns when the first of its certificates expires.
    #[must_use]
    pub const fn not_after(&self) -> Timestamp {
        self.not_after
    }

    /// Returns the time by which one of its certificates should be renewed.
    #[must_use]
    pub const fn renew_by(&self) -> Timestamp {
        self.renew_by
    }
}

/// Stores the verified identities of all nodes of one process, each only once. Clones refer to the
/// same store.
#[derive(Clone, Debug, Default)]
pub struct IdentityInterner(Arc<Mutex<BTreeMap<IdentityDigest, Weak<VerifiedIdentity>>>>);

impl IdentityInterner {
    /// Returns the equal identity of another node if there is one. Otherwise, stores and returns
    /// this one.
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
pub(super) struct IdentityCache {
    interner: Option<IdentityInterner>,
    verified: BTreeMap<IdentityDigest, Arc<VerifiedIdentity>>,
    oldest_first: VecDeque<IdentityDigest>,
    from_handshakes: VecDeque<(LinkId, IpAddr, SignedIdentity)>,
    fetched: VecDeque<SignedIdentity>,
    in_flight: BTreeMap<VerificationId, InFlightVerification>,
    started: u64,
    wall_clock: WallClock,
}

/// The waiter for the result of a verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VerifyWaiter {
    /// A handshake on this connection, from this source.
    Link(LinkId, IpAddr),
    /// The parent, which has fetched it.
    Parent,
}

/// The result of a verification.
#[derive(Debug)]
pub(super) struct VerifyResult {
    pub(super) waiter: VerifyWaiter,
    pub(super) digest: IdentityDigest,
    pub(super) claims: Option<IdentityClaims>,
    pub(super) outcome: Result<(), RefusalCode>,
}

#[derive(Debug)]
struct InFlightVerification {
    waiter: VerifyWaiter,
    signed: SignedIdentity,
    /// True if the truststore has changed since it began. Then its result does not count.
    is_outdated: bool,
}

impl IdentityCache {
    /// Interns identities from now on, so that the nodes of this process share them.
    pub(super) fn set_interner(&mut self, interner: IdentityInterner) {
        self.interner = Some(interner);
    }

    /// Compares certificate dates with this clock from now on.
    pub(super) const fn set_wall_clock(&mut self, wall_clock: WallClock) {
        self.wall_clock = wall_clock;
    }

    /// Queues an identity that a peer has presented in a handshake.
    pub(super) fn enqueue_from_handshake(
        &mut self,
        link: LinkId,
        source: IpAddr,
        signed: SignedIdentity,
    ) {
        self.from_handshakes.push_back((link, source, signed));
    }

    /// Queues a signed identity that the parent has fetched.
    pub(super) fn enqueue_fetched(&mut self, signed: SignedIdentity) {
        self.fetched.push_back(signed);
    }

    /// Starts queued verifications, up to the concurrency limit.
    pub(super) fn start_queued(&mut self, actions: &mut VecDeque<AdmissionAction>) {
        while let Some((id, signed)) = self.start_next() {
            actions.push_back(AdmissionAction::Verify {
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

    /// Ends a verification. Returns `None` if it is unknown, or if it must be repeated because the
    /// truststore has changed.
    pub(super) fn finish(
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
                VerifyWaiter::Parent => self.fetched.push_front(signed),
            }
            return None;
        }
        let digest = signed.hash().digest();
        let claims = IdentityClaims::decode(&signed.claims).ok();
        let verified = outcome.and_then(|proof| VerifiedIdentity::new(signed, &proof));
        if verified.is_err() {
            // The latest verdict counts, so an earlier success must not outlive it.
            self.forget(&digest);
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

    /// Drops the queued identity of a closed connection. A running verification keeps its slot,
    /// because its worker continues.
    pub(super) fn cancel(&mut self, link: LinkId) {
        self.from_handshakes
            .retain(|(waiting, _, _)| *waiting != link);
    }

    /// Clears the cache, because the truststore has changed.
    pub(super) fn clear(&mut self) {
        self.verified.clear();
        self.oldest_first.clear();
        for in_flight in self.in_flight.values_mut() {
            in_flight.is_outdated = true;
        }
    }

    /// Evicts one verified identity.
    pub(super) fn forget(&mut self, digest: &IdentityDigest) {
        let Self {
            interner: _,
            verified,
            oldest_first,
            from_handshakes: _,
            fetched: _,
            in_flight: _,
            started: _,
            wall_clock: _,
        } = self;
        if verified.remove(digest).is_some() {
            oldest_first.retain(|other| other != digest);
        }
    }

    #[cfg(test)]
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the verified identity with this hash, or `None` if it is unknown or has expired.
    pub(super) fn get(
        &self,
        now: Timestamp,
        hash: &IdentityHash,
    ) -> Option<&Arc<VerifiedIdentity>> {
        let verified = self.find(now, &hash.digest())?;
        (verified.hash == *hash).then_some(verified)
    }

    /// Returns the verified identity with this digest, or `None` if it is unknown or has expired.
    pub(super) fn find(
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
                VerifyWaiter::Parent => None,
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
        let is_fetched = |entry: &&InFlightVerification| entry.waiter == VerifyWaiter::Parent;
        if self.in_flight.values().filter(is_fetched).count() >= VERIFICATIONS_MAX {
            return None;
        }
        Some((VerifyWaiter::Parent, self.fetched.pop_front()?))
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
            cluster: String::new(),
            cluster_id: None,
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
        // With other trusted certificates, the path can be a different one.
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
        assert!(cache.find(later, &digest(last)).is_none(), "expired");
    }
}
