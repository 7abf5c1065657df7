//! The trust settings that OpenSSL appends to a `TRUSTED CERTIFICATE`.
//!
//! `openssl x509 -addtrust` and `-addreject` write them in this form:
//!
//! ```text
//! SEQUENCE {
//!     trust  SEQUENCE OF OBJECT IDENTIFIER OPTIONAL,
//!     reject [0] IMPLICIT SEQUENCE OF OBJECT IDENTIFIER OPTIONAL,
//!     ...
//! }
//! ```

use x509_parser::asn1_rs::{Class, Oid, Tag, oid};

use super::der::DerFields;
use super::peer_role::PeerRole;

/// The roles in which a listed certificate may vouch for a peer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TrustSettings {
    /// If present, every other use is ruled out.
    trusted: Option<Roles>,
    rejected: Roles,
}

#[derive(Clone, Copy, Debug, Default)]
struct Roles {
    client: bool,
    server: bool,
}

impl TrustSettings {
    /// Parses the bytes after a certificate, returning `None` if they are malformed.
    pub(crate) fn from_der(der: &[u8]) -> Option<Self> {
        let mut settings = Self::default();
        if der.is_empty() {
            return Some(settings);
        }
        for field in DerFields::of(der)? {
            match (field.class(), field.tag()) {
                (Class::Universal, Tag::Sequence) => {
                    settings.trusted = Some(Roles::of(DerFields::within(field)));
                }
                (Class::ContextSpecific, Tag(0)) => {
                    settings.rejected = Roles::of(DerFields::within(field));
                }
                _ => {}
            }
        }
        Some(settings)
    }

    /// Returns whether OpenSSL would accept a peer in this role.
    pub(crate) fn allows(self, role: PeerRole) -> bool {
        !self.rejected.contains(role) && self.trusted.is_none_or(|roles| roles.contains(role))
    }

    /// Returns whether the certificate may vouch for nodes.
    ///
    /// Nodes are verified as servers, but they are clients too, so rejecting either role counts.
    pub(crate) fn allows_nodes(self) -> bool {
        self.allows(PeerRole::Server) && !self.rejected.client
    }
}

impl Roles {
    fn of(usages: DerFields<'_>) -> Self {
        let mut roles = Self::default();
        for usage in usages.filter_map(|usage| usage.oid().ok()) {
            roles.client |= usage == CLIENT_AUTH || usage == ANY_USAGE;
            roles.server |= usage == SERVER_AUTH || usage == ANY_USAGE;
        }
        roles
    }

    const fn contains(self, role: PeerRole) -> bool {
        match role {
            PeerRole::Client => self.client,
            PeerRole::Server => self.server,
        }
    }
}

const ANY_USAGE: Oid<'static> = oid!(2.5.29.37.0);
const SERVER_AUTH: Oid<'static> = oid!(1.3.6.1.5.5.7.3.1);
const CLIENT_AUTH: Oid<'static> = oid!(1.3.6.1.5.5.7.3.2);
