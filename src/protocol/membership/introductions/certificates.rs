//! [`Certificates`] answers questions about the certificates of others. For example, it tells which
//! key may use an id, and whether a peer is a known member. It changes nothing.

use std::sync::Arc;
use std::time::Duration;

use super::Introductions;
use super::renewal::WaitingCertificate;
use crate::admission::{Admission, Introduced, Peer};
use crate::membership::options::Options;
use crate::membership::output::JudgedChain;
use phalanx_gossip::member::{IntroductionTag, MemberId, MemberRecord, MemberState};
use phalanx_gossip::swim::{Member, Swim};
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::Timestamp;

/// The most members with one key that this node has not reached, including tombstones. Each reached
/// member with this key allows two more.
pub const UNREACHED_MAX: usize = 64;

/// The member whose certificate expires first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SoonestExpiry {
    /// The member id.
    pub member: MemberId,
    /// The time at which its certificate expires, or a CA above it if that is earlier.
    pub not_after: Timestamp,
}

/// A member that other nodes trust and this node does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UntrustedMember {
    /// Its record, which its own key has signed.
    pub record: MemberRecord,
    /// The reason why its introduction is not trusted.
    pub code: Code,
}

/// The answer to whether a key may use an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(any(test, feature = "fault-injection")),
    expect(unreachable_pub, reason = "only tests of several nodes name it")
)]
pub enum IdClaim {
    /// The id is free, or it belongs to this key.
    Granted,
    /// The id will be free after this time. The member with another key has not been gone for long
    /// enough.
    Later(Duration),
    /// The id belongs to another key, or the generation belongs to another gossip key pair.
    Refused,
}

/// Borrows the state that is necessary to answer questions about certificates.
#[derive(Debug)]
pub struct Certificates<'a> {
    pub(in crate::membership) now: Timestamp,
    pub(in crate::membership) options: &'a Options,
    pub(in crate::membership) swim: &'a Swim,
    pub(in crate::membership) admission: &'a Admission,
    pub(in crate::membership) introductions: &'a Introductions,
}

// For operators.
impl<'a> Certificates<'a> {
    /// Returns the verified introductions of the other live members, in the order of their ids.
    pub fn live(&self) -> impl Iterator<Item = &'a Arc<Introduced>> + use<'a> {
        let swim = self.swim;
        self.introductions.roster.iter().filter(|introduced| {
            let member = swim.member(introduced.fields().id.as_str());
            member.is_some_and(|member| member.state().is_live())
        })
    }

    /// Returns the verified introductions of all other members, including tombstones.
    pub fn all(&self) -> impl Iterator<Item = &'a Arc<Introduced>> + use<'a> {
        self.introductions.roster.iter()
    }

    /// Returns the next certificate of this node, which waits until the members would trust it.
    #[must_use]
    pub fn waiting(&self) -> Option<&'a WaitingCertificate> {
        self.introductions.renewal.waiting()
    }

    /// Returns the other live member whose certificate expires first, or has already expired.
    #[must_use]
    pub fn soonest_expiry(&self) -> Option<SoonestExpiry> {
        let first = self
            .live()
            .min_by_key(|introduced| introduced.not_after())?;
        Some(SoonestExpiry {
            member: first.fields().id.clone(),
            not_after: first.not_after(),
        })
    }

    /// Returns the certificates of the other live members, in the order of their ids.
    #[must_use]
    pub fn presented(&self) -> Vec<JudgedChain> {
        let chain = |introduced: &Arc<Introduced>| introduced.introduction().chain.clone();
        self.live()
            .map(|introduced| JudgedChain::new(introduced, chain(introduced)))
            .collect()
    }

    /// Returns the members that other nodes trust and this node does not, in the order of their
    /// ids.
    #[must_use]
    pub fn untrusted(&self) -> Vec<UntrustedMember> {
        let named = |record: &MemberRecord| {
            let rejected = self.introductions.rejected.get(&record.introduction?);
            rejected.map(|(code, _)| *code)
        };
        let untrusted = self.swim.view().untrusted();
        untrusted
            .map(|record| UntrustedMember {
                code: named(record).unwrap_or(Code::CertificateRejected),
                record: record.clone(),
            })
            .collect()
    }

    /// Returns the reason why this node has no connections with a member. Returns
    /// [`Code::ConnectionClosed`] if connections are possible.
    #[must_use]
    pub fn standing(&self, id: &MemberId) -> Code {
        let Some(held) = self.swim.member(id.as_str()) else {
            return Code::JoinFirst;
        };
        let introduction = held.record().introduction;
        let rejected = introduction.and_then(|tag| self.introductions.rejected.get(&tag));
        if let Some((code, _)) = rejected {
            return *code;
        }
        let introduced = introduction.and_then(|tag| self.introductions.roster.find(&tag));
        match held.state() {
            MemberState::Left => Code::Leaving,
            MemberState::Dead => Code::Unreachable,
            _ if introduced
                .is_some_and(|it| self.introductions.roster.has_expired(self.now, it)) =>
            {
                Code::CertificateExpired
            }
            // The member is live.
            _ => Code::ConnectionClosed,
        }
    }
}

// For other parts.
impl<'a> Certificates<'a> {
    /// Returns the introduction with this tag, if this node has verified it.
    pub(in crate::membership) fn find(&self, tag: &IntroductionTag) -> Option<&'a Arc<Introduced>> {
        let held = self.introductions.roster.find(tag);
        held.or_else(|| self.admission.introduced(self.now, tag))
    }

    /// Returns whether the certificate of an introduction may use its id. An id belongs to the
    /// public key of the first certificate that was seen with it.
    pub(in crate::membership) fn claim(&self, introduced: &Introduced) -> IdClaim {
        let fields = introduced.fields();
        if fields.id == self.options.local.id {
            let own = self.options.certificate;
            return match own.is_some_and(|own| own.leaf == fields.leaf) {
                true => IdClaim::Granted,
                false => IdClaim::Refused,
            };
        }
        let id = fields.id.as_str();
        let held = self.introductions.roster.get(id);
        let (Some(held), Some(member)) = (held, self.swim.member(id)) else {
            return IdClaim::Granted;
        };
        if held.fields().generation == fields.generation {
            // After a change of its certificate, a member keeps its gossip key pair. The former
            // certificate has confirmed this key pair, so the new one may have the id too.
            let is_renewal = held.fields().gossip_key == fields.gossip_key
                && held.fields().serial < fields.serial;
            return match held.hash() == introduced.hash() || is_renewal {
                true => IdClaim::Granted,
                false => IdClaim::Refused,
            };
        }
        if held.key() == introduced.key() || introduced.is_id_bound() {
            return IdClaim::Granted;
        }
        if fields.generation < held.fields().generation {
            return IdClaim::Refused;
        }
        if member.state().is_live() {
            return IdClaim::Refused;
        }
        let gone_for = self.now.saturating_since(member.since());
        match self.options.params.id_kept_for().saturating_sub(gone_for) {
            Duration::ZERO => IdClaim::Granted,
            left => IdClaim::Later(left),
        }
    }

    /// Returns whether the key of an introduction has too many members that this node has never
    /// reached. Each reached member with this key allows two more, because members often share a
    /// certificate. If this node has reached no member at all, it is joining, and accepts all.
    pub(in crate::membership) fn is_crowded(&self, introduced: &Introduced) -> bool {
        let named = self.introductions.roster.named_by(introduced.key());
        if named.len() < UNREACHED_MAX || self.swim.view().reached_len() == 1 {
            return false;
        }
        let is_reached = |id: &&MemberId| {
            let held = self.swim.member(id.as_str());
            held.is_some_and(Member::is_reached)
        };
        let reached = named.iter().filter(is_reached).count();
        named.len() - reached >= UNREACHED_MAX + 2 * reached
    }

    /// Returns whether the proven key of a peer may use the peer's id.
    pub(in crate::membership) fn claim_of(&self, peer: &Peer) -> IdClaim {
        let Some(hash) = peer.introduction else {
            return IdClaim::Granted;
        };
        let introduced = self.find(&hash.tag());
        introduced.map_or(IdClaim::Refused, |introduced| self.claim(introduced))
    }

    /// Returns whether a peer is the known member with this id, or may replace it.
    pub(in crate::membership) fn may_have_its_id(&self, peer: &Peer) -> bool {
        self.is_member(peer) || self.claim_of(peer) == IdClaim::Granted
    }

    /// Returns whether a peer is the known member with this id, in the same generation. The member
    /// may be alive, suspect or dead.
    pub(in crate::membership) fn is_member(&self, peer: &Peer) -> bool {
        let Some(held) = self.swim.member(peer.id.as_str()) else {
            return false;
        };
        let shown = peer.introduction.map(|hash| hash.tag());
        let is_renewed = || {
            let shown = self.find(&shown?)?;
            let known = self.introductions.roster.get(peer.id.as_str())?;
            Some(shown.fields().gossip_key == known.fields().gossip_key)
        };
        held.state() != MemberState::Left
            && held.record().generation == peer.generation
            && (held.record().introduction == shown || is_renewed() == Some(true))
    }
}
