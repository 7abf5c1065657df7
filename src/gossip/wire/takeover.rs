//! The notice that tells a member that the sender has been serving without it.
//!
//! A notice directly follows a ping, or the ping's standing if there is one. It is framed as an
//! update, so that older releases skip it.
//!
//! | bytes | value |
//! |---|---|
//! | 1 | 5, the update's kind |
//! | 1 | the length of the rest |
//! | 8 | the notice's id |

use super::update::find_optional_update;

const KIND: u8 = 5;

/// A takeover notice, identified by a random number that its retransmissions share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeoverNotice(pub [u8; 8]);

impl TakeoverNotice {
    /// Appends the notice to an encoded message.
    pub fn encode(self, out: &mut Vec<u8>) {
        out.extend([KIND, 8]);
        out.extend(self.0);
    }

    /// Finds a notice among the optional updates that follow a message.
    pub(super) fn decode(updates: &[u8]) -> Option<Self> {
        let id = find_optional_update(updates, KIND)?;
        id.first_chunk().copied().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::standing::Standing;
    use crate::wire::update::unknown_update_len;

    #[test]
    fn notice_round_trips_and_can_be_skipped() {
        let notice = TakeoverNotice([1, 2, 3, 4, 5, 6, 7, 8]);
        let mut bytes = Vec::new();
        notice.encode(&mut bytes);
        assert_eq!(bytes, [5, 8, 1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(unknown_update_len(&bytes), Some(bytes.len()));
        assert_eq!(TakeoverNotice::decode(&bytes), Some(notice));

        bytes.clear();
        Standing::Connected.encode(None, &mut bytes);
        notice.encode(&mut bytes);
        assert_eq!(TakeoverNotice::decode(&bytes), Some(notice));
    }

    #[test]
    fn missing_or_truncated_notice_is_ignored() {
        for bytes in [&[5, 1, 9][..], &[5, 8, 1, 2], &[5], &[4, 1, 2], &[]] {
            assert_eq!(TakeoverNotice::decode(bytes), None, "{bytes:?}");
        }
    }
}
