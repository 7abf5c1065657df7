//! The bytes of a simulated next release, for tests of rolling updates. Only the feature
//! `fault-injection` compiles this module.
//!
//! That release appends a field to everything that may grow, and sends the frames and updates whose
//! numbers are reserved. A node plays it if its own record has the versions [`PROTOCOLS`].

use crate::member::ProtocolRange;

/// The versions that it speaks.
pub const PROTOCOLS: ProtocolRange = ProtocolRange {
    min: ProtocolRange::CURRENT.max,
    max: ProtocolRange::CURRENT.max + 1,
};
/// Its new field. No number in bincode begins with this byte.
pub const FIELD: [u8; 3] = [0xff; 3];
/// The reserved kind of frame, also on message connections.
pub const FRAME_KIND: u8 = 0xff;
/// An update of the reserved kind.
pub const UPDATE: [u8; 5] = [250, 3, 0xff, 0xff, 0xff];

/// Appends [`FIELD`] to the encoded value of a node, if its versions are those of the next release.
#[must_use]
pub fn extend(own: ProtocolRange, mut bytes: Vec<u8>) -> Vec<u8> {
    if own == PROTOCOLS {
        bytes.extend(FIELD);
    }
    bytes
}
