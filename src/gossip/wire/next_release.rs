//! Wire format additions from a simulated future release, for testing rolling upgrades.
//!
//! The simulated release appends a field to every extensible message and sends frames and updates
//! with reserved numbers. A node behaves this way if its own record advertises [`PROTOCOLS`]. This
//! module is only compiled with the `fault-injection` feature.

use crate::member::ProtocolRange;

/// The protocol versions that the simulated release supports.
pub const PROTOCOLS: ProtocolRange = ProtocolRange {
    min: ProtocolRange::CURRENT.max,
    max: ProtocolRange::CURRENT.max + 1,
};
/// The extra field it appends. No bincode integer can start with this byte.
pub const FIELD: [u8; 3] = [0xff; 3];
/// A reserved frame kind, which is also used on message connections.
pub const FRAME_KIND: u8 = 0xff;
/// An update with a reserved kind.
pub const UPDATE: [u8; 5] = [250, 3, 0xff, 0xff, 0xff];

/// Appends [`FIELD`] to an encoded value if `own` identifies the node as the simulated release.
#[must_use]
pub fn extend(own: ProtocolRange, mut bytes: Vec<u8>) -> Vec<u8> {
    if own == PROTOCOLS {
        bytes.extend(FIELD);
    }
    bytes
}
