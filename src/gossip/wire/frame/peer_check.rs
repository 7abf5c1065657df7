//! The results of a member's connectivity checks of its peers.

use bincode::{BorrowDecode, Encode};

use crate::wire::codec::truncate_str;
use crate::wire::refusal::RefusalCode;

/// The longest detail in a frame, in bytes.
pub const DETAIL_LEN_MAX: usize = 400;

/// The reason why a peer is untrusted or unreachable.
#[derive(Clone, Debug, PartialEq, Eq, Encode, BorrowDecode)]
pub struct PeerCheckFailure {
    /// The code of the reason.
    #[bincode(with_serde)]
    pub code: RefusalCode,
    /// True if the other end refused the sender of this frame, false if the sender itself has found
    /// the problem.
    pub by_peer: bool,
    /// The reason for humans, at most [`DETAIL_LEN_MAX`] bytes.
    pub detail: String,
}

impl PeerCheckFailure {
    /// Creates a failure that this node has found itself.
    #[must_use]
    pub fn new(code: RefusalCode, detail: impl Into<String>) -> Self {
        Self {
            code,
            by_peer: false,
            detail: truncate_detail(detail.into()),
        }
    }

    /// Removes control characters from a received failure. Otherwise, a peer could control the
    /// terminal of the person who reads it.
    pub(super) fn sanitize(&mut self) {
        self.detail = truncate_detail(self.detail.replace(char::is_control, " "));
    }
}

/// The result of dialing one member.
#[derive(Clone, Debug, PartialEq, Eq, Encode, BorrowDecode)]
pub struct PeerCheck {
    /// The id of the member.
    pub id: String,
    /// The reason for a failure, or `None` if both ends are authenticated.
    pub failure: Option<PeerCheckFailure>,
}

fn truncate_detail(mut detail: String) -> String {
    detail.truncate(truncate_str(&detail, DETAIL_LEN_MAX).len());
    detail
}
