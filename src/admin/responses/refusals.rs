//! Refusals, and members that are not trusted.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::membership::{RefusalStats, UntrustedMember};
use phalanx_time::UtcDateTime;

/// All refusals with the same code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RefusalView {
    /// The code that these refusals have in common.
    #[cfg_attr(test, schemars(with = "String"))]
    pub code: RefusalCode,
    /// The meaning of the code.
    pub meaning: String,
    /// The action with which an operator can fix it.
    pub remedy: String,
    /// The number of refusals since the start, by this node or by others.
    pub count: u64,
    /// The address of the other end in the last one.
    #[cfg_attr(test, schemars(with = "String"))]
    pub last_peer: SocketAddr,
    /// The time of the last one, in UTC (RFC 3339).
    pub last_at: String,
    /// The id of the last connection in the logs and events of both nodes, in 8 hexadecimal digits.
    pub last_correlation: Option<String>,
}

/// A member that others see, but that the responding node does not trust.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UntrustedMemberView {
    /// The member id.
    pub id: String,
    /// Its advertised address.
    #[cfg_attr(test, schemars(with = "String"))]
    pub address: SocketAddr,
    /// Why the responding node does not trust the member.
    #[cfg_attr(test, schemars(with = "String"))]
    pub code: RefusalCode,
}

impl RefusalView {
    pub(crate) fn new(refusal: RefusalStats, has_tls: bool) -> Self {
        Self {
            code: refusal.code,
            meaning: refusal.code.local_meaning(has_tls).to_owned(),
            remedy: refusal.code.help().remedy.to_owned(),
            count: refusal.count,
            last_peer: refusal.last_peer,
            last_at: UtcDateTime(refusal.last_at).to_string(),
            last_correlation: refusal.last_correlation.map(|id| id.to_string()),
        }
    }
}

impl From<UntrustedMember> for UntrustedMemberView {
    fn from(untrusted: UntrustedMember) -> Self {
        Self {
            id: untrusted.record.id.to_string(),
            address: untrusted.record.addr,
            code: untrusted.code,
        }
    }
}
