//! [`MemberCertificates`] is a read-only view of the certificates of other members. For example, it
//! determines which key may use an id, and whether a peer is a known member.

use std::sync::Arc;
use std::time::Duration;

use super::IdentityVerifier;
use super::renewal::PendingCertificate;
use crate::admission::{Admission, PeerInfo, VerifiedIdentity};
use crate::membership::options::MembershipOptions;
use crate::membership::output::ChainToVerify;
use phalanx_gossip::member::{IdentityDigest, MemberId, MemberRecord, MemberState};
use phalanx_gossip::swim::{Member, Swim};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

/// The maximum number of unvalidated members with one key, including tombstones. Each validated
/// member with this key allows two more.
pub const UNVALIDATED_PER_KEY_MAX: usize = 64;

/// The member whose certificate expires first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarliestCertExpiry {
    /// The member id.
    pub member: MemberId,
    /// The time at which its certificate expires, or a CA above it if that is earlier.
    pub not_after: Timestamp,
    /// The time by which it should be renewed.
    pub renew_by: Timestamp,
}

/// A member that other nodes trust and this node does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UntrustedMember {
    /// Its record, which its own key has signed.
    pub record: MemberRecord,
    /// The reason why its identity is not trusted.
    pub code: RefusalCode,
}

/// Whether a key may use a member id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(any(test, feature = "fault-injection")),
    expect(unreachable_pub, reason = "only tests of several nodes name it")
)]
pub enum IdAvailability {
    /// The id is free, or it belongs to this key.
    Granted,
    /// The id will be free after this time. The member with another key has not been gone for long
    /// enough.
    Later(Duration),
    /// The id belongs to another key, or the generation belongs to another gossip key pair.
    Refused,
}

/// A read-only view of the certificates of other members.
#[derive(Debug)]
pub struct MemberCertificates<'a> {
    pub(in crate::membership) now: Timestamp,
    pub(in crate::membership) options: &'a MembershipOptions,
    pub(in crate::membership) swim: &'a Swim,
    pub(in crate::membership) admission: &'a Admission,
    pub(in crate::membership) identities: &'a IdentityVerifier,
}

// For operators.
impl<'a> MemberCertificates<'a> {
    /// Returns the verified identities of the other live members, in the order of their ids.
    pub fn live(&self) -> impl Iterator<Item = &'a Arc<VerifiedIdentity>> + use<'a> {
        let swim = self.swim;
        self.identities.verified.iter().filter(|verified| {
            let member = swim.member(verified.claims().id.as_str());
            member.is_some_and(|member| member.state().is_live())
        })
    }

    /// Returns the verified identities of all other members, including tombstones.
    pub fn all(&self) -> impl Iterator<Item = &'a Arc<VerifiedIdentity>> + use<'a> {
        self.identities.verified.iter()
    }

    /// Returns the next certificate of this node, which waits until the members would trust it.
    #[must_use]
    pub fn pending(&self) -> Option<&'a PendingCertificate> {
        self.identities.renewal.pending()
    }

    /// Returns the other live member whose certificate expires first, or has already expired.
    #[must_use]
    pub fn soonest_expiry(&self) -> Option<EarliestCertExpiry> {
        let first = self.live().min_by_key(|verified| verified.not_after())?;
        Some(EarliestCertExpiry {
            member: first.claims().id.clone(),
            not_after: first.not_after(),
            renew_by: first.renew_by(),
        })
    }

    /// Returns the certificates of the other live members, in the order of their ids.
    #[must_use]
    pub fn presented(&self) -> Vec<ChainToVerify> {
        let chain = |verified: &Arc<VerifiedIdentity>| verified.signed().chain.clone();
        self.live()
            .map(|verified| ChainToVerify::new(verified, chain(verified)))
            .collect()
    }

    /// Returns the members that other nodes trust and this node does not, in the order of their
    /// ids.
    #[must_use]
    pub fn untrusted(&self) -> Vec<UntrustedMember> {
        let rejection = |record: &MemberRecord| {
            let rejected = self.identities.rejected.get(&record.identity?);
            rejected.map(|(code, _)| *code)
        };
        let untrusted = self.swim.view().untrusted();
        untrusted
            .map(|record| UntrustedMember {
                code: rejection(record).unwrap_or(RefusalCode::CertificateRejected),
                record: record.clone(),
            })
            .collect()
    }

    /// Returns the reason why this node has no connections with a member. Returns
    /// [`RefusalCode::ConnectionClosed`] if connections are possible.
    #[must_use]
    pub fn disconnect_reason(&self, id: &MemberId) -> RefusalCode {
        let Some(member) = self.swim.member(id.as_str()) else {
            return RefusalCode::JoinFirst;
        };
        let identity = member.record().identity;
        let rejected = identity.and_then(|digest| self.identities.rejected.get(&digest));
        if let Some((code, _)) = rejected {
            return *code;
        }
        let verified = identity.and_then(|digest| self.identities.verified.find(&digest));
        match member.state() {
            MemberState::Left => RefusalCode::Leaving,
            MemberState::Dead => RefusalCode::Unreachable,
            _ if verified.is_some_and(|it| self.identities.verified.has_expired(self.now, it)) => {
                RefusalCode::CertificateExpired
            }
            // The member is live.
            _ => RefusalCode::ConnectionClosed,
        }
    }
}

// For other parts.
impl<'a> MemberCertificates<'a> {
    /// Returns the identity with this digest, if this node has verified it.
    pub(in crate::membership) fn find(
        &self,
        digest: &IdentityDigest,
    ) -> Option<&'a Arc<VerifiedIdentity>> {
        let verified = self.identities.verified.find(digest);
        verified.or_else(|| self.admission.verified_identity(self.now, digest))
    }

    /// Returns whether the certificate of an identity may use its id. An id belongs to the public
    /// key of the first certificate that was seen with it.
    pub(in crate::membership) fn claim(&self, verified: &VerifiedIdentity) -> IdAvailability {
        let claims = verified.claims();
        if claims.id == self.options.local.id {
            let own = self.options.certificate;
            let has_own_key = own.is_some_and(|own| own.key == *verified.key());
            return if has_own_key || verified.is_id_bound() {
                IdAvailability::Granted
            } else {
                IdAvailability::Refused
            };
        }
        let id = claims.id.as_str();
        let current = self.identities.verified.get(id);
        let (Some(current), Some(member)) = (current, self.swim.member(id)) else {
            return IdAvailability::Granted;
        };
        if current.claims().generation == claims.generation {
            // After a change of its certificate, a member keeps its gossip key pair. The previous
            // certificate has confirmed this key pair, so the new one may have the id too.
            let is_renewal = current.claims().gossip_key == claims.gossip_key
                && current.claims().serial < claims.serial;
            return if current.hash() == verified.hash() || is_renewal {
                IdAvailability::Granted
            } else {
                IdAvailability::Refused
            };
        }
        if current.key() == verified.key() || verified.is_id_bound() {
            return IdAvailability::Granted;
        }
        if claims.generation < current.claims().generation {
            return IdAvailability::Refused;
        }
        if member.state().is_live() {
            return IdAvailability::Refused;
        }
        let gone_for = self.now.saturating_since(member.since());
        match self
            .options
            .params
            .id_reservation_time()
            .saturating_sub(gone_for)
        {
            Duration::ZERO => IdAvailability::Granted,
            left => IdAvailability::Later(left),
        }
    }

    /// Returns whether the key of an identity has too many members that this node has never
    /// validated. Each validated member with this key allows two more, because members often share
    /// a certificate. If this node has validated no member at all, it is joining, and accepts all.
    pub(in crate::membership) fn exceeds_sybil_limit(&self, verified: &VerifiedIdentity) -> bool {
        let members = self.identities.verified.members_with_key(verified.key());
        if members.len() < UNVALIDATED_PER_KEY_MAX || self.swim.view().validated_len() == 1 {
            return false;
        }
        let is_validated = |id: &&MemberId| {
            let member = self.swim.member(id.as_str());
            member.is_some_and(Member::is_validated)
        };
        let validated = members.iter().filter(is_validated).count();
        members.len() - validated >= UNVALIDATED_PER_KEY_MAX + 2 * validated
    }

    /// Returns whether the authenticated key of a peer may use the peer's id.
    pub(in crate::membership) fn claim_of(&self, peer: &PeerInfo) -> IdAvailability {
        let Some(hash) = peer.identity else {
            return IdAvailability::Granted;
        };
        let verified = self.find(&hash.digest());
        verified.map_or(IdAvailability::Refused, |verified| self.claim(verified))
    }

    /// Returns whether a peer is the known member with this id, or may replace it.
    pub(in crate::membership) fn may_use_id(&self, peer: &PeerInfo) -> bool {
        self.is_member(peer) || self.claim_of(peer) == IdAvailability::Granted
    }

    /// Returns whether a peer is the known member with this id, in the same generation. The member
    /// may be alive, suspect or dead.
    pub(in crate::membership) fn is_member(&self, peer: &PeerInfo) -> bool {
        let Some(member) = self.swim.member(peer.id.as_str()) else {
            return false;
        };
        let presented = peer.identity.map(|hash| hash.digest());
        let is_renewed = || {
            let presented = self.find(&presented?)?;
            let known = self.identities.verified.get(peer.id.as_str())?;
            Some(presented.claims().gossip_key == known.claims().gossip_key)
        };
        member.state() != MemberState::Left
            && member.record().generation == peer.generation
            && (member.record().identity == presented || is_renewed() == Some(true))
    }
}
