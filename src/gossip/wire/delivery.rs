//! The mark that says how a record is being spread.
//!
//! A mark directly precedes its record. It is framed as an update, so older releases skip it and
//! take the record for ordinary gossip.
//!
//! | bytes | value |
//! |---|---|
//! | 1 | 6, the update's kind |
//! | 1 | the length of the rest |
//! | 1 | 0 for an offer, or 1 for an announcement |

const KIND: u8 = 6;

/// How a record reached this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Delivery {
    /// The record was gossiped, or was part of a page.
    #[default]
    Gossip,
    /// The sender holds the identity and metadata that the record names.
    Offer,
    /// The sender is telling every member, so the record needs no gossip.
    Announcement,
}

impl Delivery {
    /// Returns an encoded record with this mark in front of it.
    #[must_use]
    pub fn mark(self, record: &[u8]) -> Vec<u8> {
        let mark: &[u8] = match self {
            Self::Gossip => &[],
            Self::Offer => &[KIND, 1, 0],
            Self::Announcement => &[KIND, 1, 1],
        };
        [mark, record].concat()
    }

    /// Reads the optional update in front of a record. Anything but a mark means gossip.
    pub(super) const fn decode(update: &[u8]) -> Self {
        match update {
            [KIND, 1..=250, 0, ..] => Self::Offer,
            [KIND, 1..=250, 1, ..] => Self::Announcement,
            _ => Self::Gossip,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::message::GossipBody;
    use crate::wire::update::{UpdateRef, encode_record, tests::record, unknown_update_len};

    #[test]
    fn mark_only_covers_the_next_record() {
        use Delivery::{Announcement, Gossip, Offer};
        let sent = [Announcement, Gossip, Offer, Gossip];
        let encoded = encode_record(&record("a"), &[]);
        let mut body = vec![0];
        body.extend(sent.iter().flat_map(|it| it.mark(&encoded)));
        let updates = GossipBody::decode(&body).unwrap().updates();
        let received = updates.map(|update| match update.unwrap() {
            UpdateRef::Record(record) if record.encoded == encoded => record.delivery,
            other => panic!("expected the record, got {other:?}"),
        });
        assert_eq!(received.collect::<Vec<_>>(), sent);
    }

    #[test]
    fn marks_can_be_skipped() {
        assert_eq!(Delivery::Offer.mark(&[]), [6, 1, 0]);
        assert_eq!(Delivery::Announcement.mark(&[]), [6, 1, 1]);
        assert_eq!(unknown_update_len(&[6, 1, 1, 0]), Some(3));
    }
}
