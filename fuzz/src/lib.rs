//! Fuzz targets for all code that reads untrusted input.
//!
//! Each function here takes any bytes, and panics if a property does not hold. `cargo fuzz` calls
//! them from `fuzz_targets`. The program of this package calls them with the inputs of `corpus` and
//! with mutated copies of them, and needs no nightly compiler. `tests/scripts/fuzz.sh` runs both.
//!
//! | target | reads | besides "no panic" |
//! |---|---|---|
//! | `event_stream` | the event stream of a management port | the result does not depend on where the bytes are cut |
//! | `certificates` | certificate chains, as in a handshake | only the node's own key is ever trusted |
//! | `datagrams` | datagrams, their bodies and updates | a header encodes to the same bytes, and both readers of updates agree |
//! | `frames` | frames of members and joiners, and what they contain | what was decoded survives a round trip |
//! | `messages` | a connection of messages, with compressed payloads | frames survive a round trip, and the peer's limits hold |
//! | `pem` | PEM files, as `/certificates/check` takes them | certificates survive a round trip |
//! | `unauthenticated` | every input that peers can cause at a node without TLS | each input has few effects |

pub mod certificates;
pub mod event_stream;
pub mod gossip;
pub mod messages;
pub mod unauthenticated;

/// A fuzz target with its seed inputs.
pub struct FuzzTarget {
    /// The name of the binary and of the folder in `corpus`.
    pub name: &'static str,
    /// Runs the target on arbitrary bytes.
    pub run: fn(&[u8]),
    /// Returns inputs that reach deep into the code. They are created each time, because the layout
    /// of the bytes may change.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: [FuzzTarget; 7] = [
    target("event_stream", event_stream::parse, event_stream::seeds),
    target("certificates", certificates::chain, certificates::seeds),
    target("datagrams", gossip::datagram, gossip::datagram_seeds),
    target("frames", gossip::frame, gossip::frame_seeds),
    target("messages", messages::connection, messages::seeds),
    target("pem", certificates::pem, certificates::pem_seeds),
    target(
        "unauthenticated",
        unauthenticated::drive_node,
        unauthenticated::seeds,
    ),
];

const fn target(name: &'static str, run: fn(&[u8]), seeds: fn() -> Vec<Vec<u8>>) -> FuzzTarget {
    FuzzTarget { name, run, seeds }
}
