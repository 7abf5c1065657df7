//! Handles members whose certificates expire, are refused, or are verified again.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::IdentityVerifier;
use super::renewal::{ChainVerdict, RenewalStep};
use super::verified::RejectedIdentities;
use crate::membership::context::MembershipContext;
use crate::membership::local_member::LocalNode;
use crate::membership::options::{CertExpiryPolicy, MembershipOptions};
use crate::membership::output::{Event, MembershipOutput};
use crate::membership::peers::{FailedHandshake, Peers};
use phalanx_gossip::member::{IdentityDigest, MemberId};
use phalanx_gossip::wire::hello::IdentityClaims;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::{Timestamp, WallClock};

impl IdentityVerifier {
    /// Handles the result for a signed identity that was fetched or verified again.
    pub(in crate::membership) fn handle_verified(
        &mut self,
        context: &mut MembershipContext<'_>,
        local: &LocalNode,
        peers: &mut Peers,
        digest: IdentityDigest,
        outcome: Result<(), RefusalCode>,
        claims: Option<Box<IdentityClaims>>,
    ) {
        if let (Err(code), Some(claims)) = (outcome, claims) {
            self.reject(context, peers, digest, code, *claims);
        }
        if let Some(renewed) = context.admission.verified_identity(context.now, &digest)
            && self.verified.find(&digest).is_some()
        {
            self.verified.insert(Arc::clone(renewed));
        }
        if outcome.is_ok() || self.rejection(&digest).is_some() {
            self.release(context, local, &digest)
        } else {
            drop(self.pending.release(&digest))
        }
    }

    /// Handles a signed identity that this node does not trust. If it belongs to a member, the
    /// member is removed.
    fn reject(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
        digest: IdentityDigest,
        code: RefusalCode,
        claims: IdentityClaims,
    ) {
        let id = claims.id.clone();
        // Verification reports a validity period only if nothing else is wrong with the chain, so
        // neither of these two exceptions can shield a revoked member.
        if code == RefusalCode::CertificateExpired && keeps_expired(context, peers, &id, digest) {
            return;
        }
        // This code is no reason to remove a member. The certificate of a member was valid before,
        // so the clock of this node must have been set back. Any other certificate becomes valid by
        // itself.
        if code == RefusalCode::CertificateNotYetValid {
            return;
        }
        if !self.verified.reject(&digest, code) {
            self.rejected.insert(digest, code, claims);
        }
        let member = context.swim.member(id.as_str());
        let Some((addr, generation)) = member
            .filter(|member| member.record().identity == Some(digest))
            .map(|member| (member.record().addr, member.record().generation))
        else {
            return;
        };
        context.swim.distrust(context.now, id.as_str());
        peers.table.close_all(context, &id, generation);
        let refused = FailedHandshake {
            peer: addr,
            code,
            by_us: true,
            correlation: None,
        };
        peers
            .refusals
            .record(context, refused, Some(id), Some(MembershipOutput::Event));
    }

    /// Returns the next step of the change to another certificate of this node.
    pub(in crate::membership) fn renew(
        &mut self,
        context: &mut MembershipContext<'_>,
        verdicts: Option<BTreeMap<MemberId, ChainVerdict>>,
    ) -> RenewalStep {
        let wall_clock = self.verified.wall_clock();
        self.renewal.advance(context, verdicts, wall_clock)
    }

    /// Verifies all members again, because the truststore has changed. Members that are still
    /// trusted notice nothing. The others are removed, and members that were rejected earlier
    /// stay rejected until their new verdict arrives.
    pub(in crate::membership) fn reload_tls(&mut self, context: &mut MembershipContext<'_>) {
        self.rejected = RejectedIdentities::default();
        context.swim.update_untrusted(None);
        context.admission.clear_identities();
        self.verified.reverify_all(context);
    }

    /// Verifies all members again, because the wall clock was set.
    pub(in crate::membership) fn set_wall_clock(
        &mut self,
        context: &mut MembershipContext<'_>,
        wall_clock: WallClock,
    ) {
        self.verified.set_wall_clock(wall_clock);
        context.admission.set_wall_clock(wall_clock);
        self.reload_tls(context);
    }

    /// Handles expired certificates, and verifies all members again if that is due.
    pub(in crate::membership) fn handle_timeout(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
    ) {
        while let Some(expired) = self.verified.next_expired(context.now) {
            let digest = expired.hash().digest();
            let claims = expired.claims().clone();
            self.reject(
                context,
                peers,
                digest,
                RefusalCode::CertificateExpired,
                claims,
            );
        }
        let reverify_at = self.verified.next_reverification(context.options);
        if reverify_at.is_some_and(|at| at <= context.now) {
            self.verified.reverify_all(context);
        }
    }

    /// Returns when the next certificate expires, all members must be verified again, or the next
    /// step of a change of this node's certificate is due.
    pub(in crate::membership) fn next_timeout(
        &self,
        options: &MembershipOptions,
    ) -> Option<Timestamp> {
        let renewal = self.renewal.next_timeout(self.verified.wall_clock());
        let verified = self.verified.next_timeout(options);
        verified.into_iter().chain(renewal).min()
    }
}

/// Returns whether a live member stays although its certificate has expired. If it stays, this
/// closes its connections and tells the application.
fn keeps_expired(
    context: &mut MembershipContext<'_>,
    peers: &mut Peers,
    id: &MemberId,
    digest: IdentityDigest,
) -> bool {
    let member = context.swim.member(id.as_str());
    let member = member
        .filter(|member| member.record().identity == Some(digest) && member.state().is_live());
    let (Some(member), CertExpiryPolicy::Keep) = (member, context.options.expired_member) else {
        return false;
    };
    let record = member.record().clone();
    peers.table.close_all(context, id, record.generation);
    context.report(Event::CertificateExpired(record));
    true
}
