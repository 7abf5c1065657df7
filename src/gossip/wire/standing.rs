//! A member's reachability, as it tells other members.
//!
//! The standing directly follows a body's message. It is framed as an update, so that older
//! releases skip it.
//!
//! | bytes | value |
//! |---|---|
//! | 1 | 4, the update's kind |
//! | 1 | the length of the rest |
//! | 1 | the standing |
//! | 0 or 8 | the hash of the sender's live ids, unless it is new |

const KIND: u8 = 4;

/// What a member says about its own reachability.
///
/// A member that is `Settled` normally only says so when acking a ping that stated a standing, so a
/// healthy cluster sends no extra bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The member has just started, and has yet to reach a connected member.
    New,
    /// The member is cut off, or is finding out whether it is.
    Unsure,
    /// The member is connected, but still expects some of its dead.
    Connected,
    /// The member is connected, and expects none of its dead.
    Settled,
}

impl Standing {
    /// All standings, ordered by their number on the wire.
    const ALL: [Self; 4] = [Self::New, Self::Unsure, Self::Connected, Self::Settled];

    /// Appends the standing to an encoded message.
    pub fn encode(self, ids: Option<u64>, out: &mut Vec<u8>) {
        out.extend([KIND, if ids.is_some() { 9 } else { 1 }, self as u8]);
        out.extend(ids.into_iter().flat_map(u64::to_be_bytes));
    }

    /// Reads the standing and ids hash from the bytes that follow a message, if they are there.
    pub(super) fn decode(bytes: &[u8]) -> Option<(Self, Option<u64>)> {
        let [KIND, len, rest @ ..] = bytes else {
            return None;
        };
        let (number, ids) = rest.get(..usize::from(*len))?.split_first()?;
        let standing = *Self::ALL.get(usize::from(*number))?;
        Some((standing, ids.first_chunk().copied().map(u64::from_be_bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::update::unknown_update_len;

    #[test]
    fn standing_round_trips_and_can_be_skipped() {
        for (number, standing) in (0..).zip(Standing::ALL) {
            let cases = [
                (None, &[4, 1, number][..]),
                (Some(0x0102), &[4, 9, number, 0, 0, 0, 0, 0, 0, 1, 2]),
            ];
            for (ids, expected) in cases {
                let mut bytes = Vec::new();
                standing.encode(ids, &mut bytes);
                assert_eq!(bytes, expected);
                bytes.extend(b"further updates");
                assert_eq!(Standing::decode(&bytes), Some((standing, ids)));
                assert_eq!(unknown_update_len(&bytes), Some(expected.len()));
            }
        }
    }

    #[test]
    fn unknown_or_truncated_standing_is_ignored() {
        for bytes in [&[4, 1, 9][..], &[4, 0], &[4, 9, 1, 2], &[4], &[]] {
            assert_eq!(Standing::decode(bytes), None, "{bytes:?}");
        }
    }
}
