//! State that admission lends to its components during a call.

use std::collections::VecDeque;

use super::action::AdmissionAction;
use super::link::{AuthenticatedLink, LinkId};
use super::local_identity::LocalIdentity;
use crate::crypto::SecretGenerator;
use phalanx_gossip::wire::frame::Frame;
use phalanx_time::Timestamp;

/// State shared by all of admission's components.
#[derive(Debug)]
pub(super) struct AdmissionState {
    pub(super) local: LocalIdentity,
    pub(super) secrets: SecretGenerator,
    pub(super) actions: VecDeque<AdmissionAction>,
}

/// [`AdmissionState`] as borrowed for a single call. Components can queue actions but can't modify
/// our identity.
#[derive(Debug)]
pub(super) struct AdmissionContext<'a> {
    pub(super) now: Timestamp,
    pub(super) local: &'a LocalIdentity,
    pub(super) secrets: &'a mut SecretGenerator,
    pub(super) actions: &'a mut VecDeque<AdmissionAction>,
}

impl AdmissionState {
    pub(super) const fn context(&mut self, now: Timestamp) -> AdmissionContext<'_> {
        AdmissionContext {
            now,
            local: &self.local,
            secrets: &mut self.secrets,
            actions: &mut self.actions,
        }
    }
}

impl AdmissionContext<'_> {
    /// Sends a handshake frame or refusal, which is safe for an unauthenticated peer to see.
    pub(super) fn send(&mut self, link: LinkId, frame: Frame) {
        let is_handshake = frame.is_handshake();
        debug_assert!(is_handshake, "{} to an unauthenticated peer", frame.name());
        self.actions.push_back(AdmissionAction::Send(link, frame));
    }

    /// Sends a frame that only an authenticated peer may see.
    pub(super) fn send_secret(&mut self, link: AuthenticatedLink, frame: Frame) {
        self.actions
            .push_back(AdmissionAction::Send(link.id(), frame));
    }
}
