//! Decides whether an authenticated peer may use a connection. Joiners are authorized separately,
//! in `join::incoming`.

use crate::identities::MemberCertificates;
use crate::interface::{LinkId, PeerInfo};
use crate::links::{LinkTable, MESSAGE_LINKS_MAX};
use phalanx_common::RefusalCode;

/// Checks that the id of a peer we've dialed isn't bound to another key. This must pass before we
/// send the peer anything confidential.
///
/// If the peer has taken over the real member's address, this is noted in `links`.
pub(crate) fn listener(
    certificates: &MemberCertificates<'_>,
    links: &mut LinkTable,
    peer: &PeerInfo,
) -> Result<(), RefusalCode> {
    if certificates.may_use_id(peer) {
        return Ok(());
    }
    let member = certificates.swim.member(peer.id.as_str());
    if member.is_some_and(|member| member.record().addr == peer.addr) {
        links.mark_address_reused(peer.id.clone());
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
    certificates: &MemberCertificates<'_>,
    links: &LinkTable,
    link: LinkId,
    peer: &PeerInfo,
) -> Result<(), RefusalCode> {
    member(certificates, peer)?;
    let member = certificates.swim.member(peer.id.as_str());
    let others = links.message_links(&peer.id).filter(|other| *other != link);
    if !certificates.options.messaging {
        Err(RefusalCode::MessagingDisabled)
    } else if !member.is_some_and(|member| member.state().is_live()) {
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
