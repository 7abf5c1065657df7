//! Locks out members that switch to a certificate this node doesn't trust.
//!
//! A member keeps its gossip key pair when it renews its certificate. If we merely ignored the
//! records that name its new identity, its pair secret would stay valid, and we would go on acking
//! its quorum probes while refusing its connections and listing it as dead.
//!
//! A lockout takes two pieces of evidence:
//!
//! 1. The member has signed a record that names another identity, which we note as a [`Switch`].
//!    Since nobody else has its signing key, no member can expel another this way.
//! 2. We reject that identity, or the certificate presented at the member's address. The latter may
//!    be all we ever see, because an identity can't be fetched without a TLS handshake.
//!
//! The lockout ends when we accept that record or a later one.
//!
//! [`Switch`]: super::verified::Switch

use super::IdentityVerifier;
use crate::context::MembershipContext;
use crate::interface::{CertExpiryPolicy, Refusal};
use crate::links::ClosedLink;
use crate::verification::VerifyResult;
use phalanx_common::RefusalCode;
use phalanx_gossip::member::MemberId;

impl IdentityVerifier {
    /// Returns whether a member has signed a record for an identity that we haven't accepted.
    pub(crate) fn has_switched(&self, id: &MemberId) -> bool {
        self.verified.switch(id.as_str()).is_some()
    }

    /// Returns whether a member must get no acks or gossip, whatever the verdict on its identity.
    ///
    /// Dead members are normally answered so that they can refute. One that has switched can't do so
    /// until we accept its new certificate, and our acks would sustain its majority in the meantime.
    pub(crate) fn withholds_acks(&self, context: &MembershipContext, id: &MemberId) -> bool {
        self.has_switched(id) && !context.is_live(id)
    }

    /// Locks a member out if `result` rejects the identity that it has switched to.
    pub(crate) fn check_switched_identity(
        &mut self,
        context: &mut MembershipContext,
        result: &VerifyResult,
    ) -> Option<Refusal> {
        let (id, code) = (&result.claims.as_ref()?.id, result.outcome.err()?);
        let switch = self.verified.switch(id.as_str())?;
        if switch.identity != result.digest || !expels(context, code) {
            return None;
        }
        self.lock_out(context, id, code)
    }

    /// Locks a member out if it has switched and a dial found an untrusted certificate at its
    /// address. The dial reports its own refusal.
    pub(crate) fn check_switched_listener(
        &mut self,
        context: &mut MembershipContext,
        closed: &ClosedLink,
    ) {
        let code = closed.end.code();
        if closed.link.is_dialed()
            && closed.rejection.is_some()
            && expels(context, code)
            && let Some(member) = context.swim.newest_member_at(closed.addr)
            && self.has_switched(member.id())
        {
            let id = member.id().clone();
            self.lock_out(context, &id, code);
        }
    }
}

/// Returns whether a new certificate with this fault expels its member. Validity dates count no more
/// than they would for the current certificate, since our own clock may be wrong.
fn expels(context: &MembershipContext, code: RefusalCode) -> bool {
    match code {
        RefusalCode::CertificateNotYetValid => false,
        RefusalCode::CertificateExpired => context.options.expired_member != CertExpiryPolicy::Keep,
        _ => true,
    }
}
