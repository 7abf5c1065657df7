//! The propagation barrier's poll and reply, for members that exchange datagrams.
//!
//! Either one directly follows a `Gossip` message, or its standing if there is one. It is framed as
//! an update of kind 7, whose bytes hold a [`BarrierMessage`].

use bincode::{BorrowDecode, Encode};

use super::codec;
use super::update::find_optional_update;

const KIND: u8 = 7;

/// Maximum number of joiners in a reply, which must fit in the smallest datagram.
pub const JOINERS_MAX: usize = 16;

/// Asks or tells whether an update has reached a member.
#[derive(Clone, Debug, PartialEq, Eq, Encode, BorrowDecode)]
pub enum BarrierMessage {
    /// Asks whether the sender's update has reached the recipient.
    Poll {
        /// A nonce for the reply to echo.
        nonce: u64,
        /// The minimum version of the sender's metadata that the recipient must have.
        metadata: u64,
        /// Whether the recipient must also know that the sender is draining.
        is_draining: bool,
    },
    /// Answers a poll.
    Reply {
        /// The poll's nonce.
        nonce: u64,
        /// Whether the sender has received the update.
        is_confirmed: bool,
        /// Whether the sender has a message connection to the recipient, or is dialing one.
        has_messages: bool,
        /// The sender's view hash.
        view: u64,
        /// The id hash and generation of each member that has just joined through the sender.
        joiners: Vec<(u64, u64)>,
    },
}

impl BarrierMessage {
    /// Appends this to an encoded message.
    pub fn encode(&self, out: &mut Vec<u8>) {
        codec::encode_into(&(KIND, codec::encode(self)), out);
    }

    /// Finds a poll or reply among the optional updates that follow a message.
    pub(super) fn decode(updates: &[u8]) -> Option<Self> {
        let message = codec::decode("barrier", find_optional_update(updates, KIND)?).ok()?;
        match &message {
            Self::Reply { joiners, .. } if joiners.len() > JOINERS_MAX => None,
            _ => Some(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::MEMBER_ID_LEN_MAX;
    use crate::swim::DATAGRAM_LEN_MIN;
    use crate::wire::datagram;
    use crate::wire::standing::Standing;
    use crate::wire::update::unknown_update_len;

    fn reply(joiners: usize) -> BarrierMessage {
        BarrierMessage::Reply {
            nonce: u64::MAX,
            is_confirmed: true,
            has_messages: false,
            view: u64::MAX,
            joiners: vec![(u64::MAX, u64::MAX); joiners],
        }
    }

    fn encoded(message: &BarrierMessage) -> Vec<u8> {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        bytes
    }

    #[test]
    fn messages_round_trip_and_can_be_skipped() {
        let poll = BarrierMessage::Poll {
            nonce: 9,
            metadata: 2,
            is_draining: true,
        };
        assert_eq!(encoded(&poll), [7, 4, 0, 9, 2, 1]);
        for message in [poll, reply(0), reply(JOINERS_MAX)] {
            let bytes = encoded(&message);
            assert_eq!(unknown_update_len(&bytes), Some(bytes.len()));
            assert_eq!(BarrierMessage::decode(&bytes), Some(message));
            assert_eq!(BarrierMessage::decode(&bytes[..bytes.len() - 1]), None);
        }
        assert_eq!(
            BarrierMessage::decode(&encoded(&reply(JOINERS_MAX + 1))),
            None
        );
    }

    #[test]
    fn longest_reply_fits_smallest_datagram() {
        let id = "x".repeat(MEMBER_ID_LEN_MAX);
        let mut body = vec![0];
        Standing::Unsure.encode(Some(0), &mut body);
        reply(JOINERS_MAX).encode(&mut body);
        assert!(datagram::overhead(&id, &id, true) + body.len() <= DATAGRAM_LEN_MIN);
    }
}
