//! Lets tests in other packages inspect identity verification.

use super::MemberCertificates;
use phalanx_common::Timestamp;

impl MemberCertificates<'_> {
    /// Returns when this node will next re-verify all members' certificates, if it ever does.
    #[must_use]
    pub fn next_reverification(&self) -> Option<Timestamp> {
        self.identities.verified.next_reverification(self.options)
    }
}
