//! Tests that members and events can be serialized, for example for a status page.

use phalanx::{Event, Node, StreamItem};
use serde_json::{Value, json, to_value};

use crate::support::{NodeFixture, node_tests, with_timeout};

node_tests!(Simulated, [tls]: members_and_events_serialize_without_secrets);

async fn members_and_events_serialize_without_secrets(fixture: NodeFixture) {
    let token = "5f0c1b7e9a3d4c28b6e1";
    fixture.issue("1");
    fixture.issue("2");
    let one = fixture.builder("1").token(token).start().await.unwrap();
    let mut events = one.events();
    let two = fixture.builder("2").token(token).contact_point(one.addr());
    let two = two.metadata("zone", "b").metadata("raw", [255]);
    let two: Node = two.start().await.unwrap();
    let live = with_timeout(one.wait_until(|live| live.len() == 2))
        .await
        .unwrap();
    let generation = two.local().generation();
    assert_eq!(
        to_value(&live).unwrap()[1],
        json!({
            "id": "2",
            "generation": generation,
            "addr": two.addr(),
            "role": "broker",
            "metadata": {"raw": [255], "zone": "b"},
        })
    );
    let members = to_value(one.members()).unwrap();
    assert_eq!(
        (&members[0]["id"], &members[0]["state"]),
        (&json!("1"), &json!("alive"))
    );
    let joined: Value = loop {
        let item = with_timeout(events.next()).await.unwrap();
        if let StreamItem::Event(event @ Event::MemberJoined(_)) = item {
            break to_value(event).unwrap();
        }
    };
    assert_eq!(joined["kind"], "MemberJoined");
    assert_eq!(joined["member"], "2");
    assert_eq!(joined["addr"], json!(two.addr()));
    assert!(!format!("{members}{joined}").contains(token));
}
