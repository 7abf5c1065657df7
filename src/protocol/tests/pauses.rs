//! Tests that a pause is noticed, whichever input comes first afterwards.

use std::time::Duration;

use super::{NOW, add_member, node, outputs, record};
use phalanx_gossip::wire::standing::Standing;

#[test]
fn rejected_command_does_not_hide_pause() {
    let mut node = node(None);
    add_member(&mut node, &record("2", 2, 5));
    outputs(&mut node);

    let resumed_at = NOW + Duration::from_secs(60);
    let too_large = [("key", Some(vec![0; 1 << 20]))];
    node.update_metadata(resumed_at, too_large).unwrap_err();
    outputs(&mut node);
    node.handle_timeout(resumed_at);
    assert_eq!(node.swim().standing(), Standing::Unsure);
}
