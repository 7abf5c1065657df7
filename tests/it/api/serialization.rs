//! Settings come from a program's own configuration, and members and events go to its status page.

use std::time::Duration;

use phalanx::options::{JoinTokenSource, SwimConfig};
use phalanx::tls::{ClientAuth, Passphrase};
use phalanx::{Event, Node, NodeConfig, StreamItem};
use serde_json::{Value, from_value, json, to_value};

use crate::support::{NodeFixture, node_tests, with_timeout};

node_tests!(Simulated, [tls]: members_and_events_serialize_without_secrets);

#[test]
fn node_config_deserializes_with_defaults() {
    let config: NodeConfig = from_value(json!({
        "id": "api-1",
        "contact_points": ["a:1", "[::1]:2"],
        "trust_age_max": "2h",
        "membership": {"probe_interval": "250ms"},
        "messaging": {"request_timeout": "3s"},
        "metadata": {"zone": "b"},
        "token": {"file": "token"},
        "security": {
            "certificate_chain": "node.pem",
            "passphrase": {"literal": "open sesame"},
            "client_auth": "required",
            "identity": {"dns": ["{memberId}.example.com"]},
        },
    }))
    .unwrap();
    assert_eq!(config.id.as_ref().unwrap().as_str(), "api-1");
    assert_eq!(config.contact_points[1].host, "::1");
    assert_eq!(config.trust_age_max, Some(Duration::from_secs(7_200)));
    let membership = SwimConfig {
        probe_interval: Duration::from_millis(250),
        ..SwimConfig::lan()
    };
    assert_eq!(config.membership, membership);
    assert_eq!(config.messaging.request_timeout, Duration::from_secs(3));
    assert_eq!(config.metadata.get("zone"), Some(&b"b"[..]));
    assert_eq!(config.token, Some(JoinTokenSource::File("token".into())));
    let tls = config.tls_config().unwrap();
    assert_eq!(
        tls.passphrase,
        Some(Passphrase::Literal("open sesame".into()))
    );
    assert_eq!(tls.client_auth, ClientAuth::Required);
    assert!(tls.identity.binds_ids());

    let minimal: NodeConfig = from_value(json!({"id": "1"})).unwrap();
    let defaults = NodeConfig::new("1".parse().unwrap());
    assert_eq!(format!("{minimal:?}"), format!("{defaults:?}"));
}

#[test]
fn invalid_config_fails_without_repeating_secrets() {
    for config in [
        json!({"securty": {}}),
        json!({"security": null}),
        json!({"security": {"revoked_certificates": null}}),
        json!({"security": {"trusted_certificates": null}}),
        json!({"security": {"identity": {"commonname": ["a"]}}}),
        json!({"security": {"passphrase": "271828"}}),
        json!({"security": {"key_store": {"password": 271_828}}}),
        json!({"token": null}),
        json!({"token": "271828"}),
        json!({"token": {"file": "token", "inline": "271828"}}),
        json!({"contact_points": ["271828@host:1"]}),
        json!({"handshake_timeout": 15}),
        json!({"metadata": {"": "empty key"}}),
    ] {
        let error = from_value::<NodeConfig>(config.clone()).err();
        let error = error.unwrap_or_else(|| panic!("{config} is accepted"));
        assert!(!error.to_string().contains("271828"), "{error}");
    }
}

#[test]
fn admin_config_rejects_null_protection() {
    let read = from_value::<phalanx::admin::AdminConfig>;
    assert!(read(json!({"tls": {"trust": {}}})).unwrap().tls.is_some());
    for config in [
        json!({"token": null}),
        json!({"tls": null}),
        json!({"tls": {"trust": {}, "clients": null}}),
    ] {
        assert!(read(config.clone()).is_err(), "{config} is accepted");
    }
}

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
    let generation = two.local().record().generation;
    assert_eq!(
        to_value(&live).unwrap()[1],
        json!({
            "id": "2",
            "generation": generation,
            "addr": two.addr(),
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
