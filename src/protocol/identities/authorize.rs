//! Decides whether an authenticated peer may use a connection. Joiners are authorized separately,
//! in `join::incoming`.

use crate::context::MembershipContext;
use crate::identities::{IdentityVerifier, MemberCertificates};
use crate::interface::{LinkId, PeerInfo};
use crate::links::MESSAGE_LINKS_MAX;
use phalanx_common::RefusalCode;

/// Checks that the id of a peer we've dialed isn't bound to another key. This must pass before we
/// send the peer anything confidential.
///
/// If the peer has taken over the real member's address, this is noted in the link table.
pub(crate) fn listener(
    context: &mut MembershipContext,
    identities: &IdentityVerifier,
    peer: &PeerInfo,
) -> Result<(), RefusalCode> {
    if identities.certificates(context).may_use_id(peer) {
        return Ok(());
    }
    if context.addr_of(&peer.id) == Some(peer.addr) {
        context.links.mark_address_reused(peer.id.clone());
    }
    Err(RefusalCode::MemberIdInUse)
}

/// Checks that the peer's generation is in our view. Dead members pass, so that they can connect to
/// refute their death, but a member that was locked out after a switch must bring its new record
/// by joining.
pub(crate) fn member(
    certificates: &MemberCertificates<'_>,
    peer: &PeerInfo,
) -> Result<(), RefusalCode> {
    let verified = &certificates.identities.verified;
    if certificates.is_member(peer) && !verified.needs_new_record(peer.id.as_str()) {
        Ok(())
    } else {
        Err(RefusalCode::JoinFirst)
    }
}

/// Checks that the peer is a live member with room for `link` among its message connections.
pub(crate) fn messages(
    context: &MembershipContext,
    identities: &IdentityVerifier,
    link: LinkId,
    peer: &PeerInfo,
) -> Result<(), RefusalCode> {
    let certificates = identities.certificates(context);
    member(&certificates, peer)?;
    let links = context.links.message_links(&peer.id);
    let others = links.filter(|other| *other != link);
    if !context.options.messaging {
        Err(RefusalCode::MessagingDisabled)
    } else if !context.is_live(&peer.id) {
        Err(RefusalCode::JoinFirst)
    } else if !certificates.is_still_valid(peer) {
        // `member` has already ruled out a rejected identity.
        Err(RefusalCode::CertificateExpired)
    } else if others.count() >= MESSAGE_LINKS_MAX {
        Err(RefusalCode::Busy)
    } else {
        Ok(())
    }
}
