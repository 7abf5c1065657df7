//! The names that Camunda has used since version 8.8, as aliases for Zeebe's.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::{SettingKeyMatch, SettingSpec, keys_of, table};
use crate::spelling::normalize;
use phalanx_gossip::member::Role;

pub(crate) const PREFIX: &str = "camunda.cluster.";

/// Each name below [`PREFIX`] with its settings, of which a role reads the first that it has. A
/// second setting is the general one that the first overrides.
///
/// `id` is left out on purpose, since `CAMUNDA_CLUSTER_ID` is a credential of Camunda's clients.
#[rustfmt::skip]
pub(crate) static ALIASES: &[(&str, &[&SettingSpec])] = &[
    ("cluster-id", &[&table::CLUSTER_ID.spec]),
    ("gateway-id", &[&table::MEMBER_ID.spec]),
    ("initial-contact-points", &[&table::CONTACT_POINTS.spec]),
    ("name", &[&table::CLUSTER_NAME.spec]),
    ("node-id", &[&table::NODE_ID.spec]),
    ("node-id-provider.fixed.node-id", &[&table::NODE_ID.spec]),
    ("size", &[&table::CLUSTER_SIZE.spec]),
    ("zone", &[&table::ZONE.spec]),
    ("membership.broadcast-disputes", &[&table::BROADCAST_DISPUTES.spec]),
    ("membership.broadcast-updates", &[&table::BROADCAST_UPDATES.spec]),
    ("membership.failure-timeout", &[&table::FAILURE_TIMEOUT.spec]),
    ("membership.gossip-fanout", &[&table::GOSSIP_FANOUT.spec]),
    ("membership.gossip-interval", &[&table::GOSSIP_INTERVAL.spec]),
    ("membership.notify-suspect", &[&table::NOTIFY_SUSPECT.spec]),
    ("membership.probe-interval", &[&table::PROBE_INTERVAL.spec]),
    ("membership.probe-timeout", &[&table::PROBE_TIMEOUT.spec]),
    ("membership.suspect-probes", &[&table::SUSPECT_PROBES.spec]),
    ("membership.sync-interval", &[&table::SYNC_INTERVAL.spec]),
    ("network.advertised-host", &[&table::ADVERTISED_HOST.spec]),
    ("network.heartbeat-interval", &[&table::HEARTBEAT_INTERVAL.spec]),
    ("network.heartbeat-timeout", &[&table::HEARTBEAT_TIMEOUT.spec]),
    ("network.host", &[&table::HOST.spec]),
    ("network.internal-api.advertised-host", &[&table::INTERNAL_ADVERTISED_HOST.spec, &table::ADVERTISED_HOST.spec]),
    ("network.internal-api.advertised-port", &[&table::ADVERTISED_PORT.spec]),
    ("network.internal-api.host", &[&table::INTERNAL_HOST.spec, &table::HOST.spec]),
    ("network.internal-api.port", &[&table::PORT.spec]),
    ("network.max-message-size", &[&table::MAX_MESSAGE_SIZE.spec]),
    ("network.port-offset", &[&table::PORT_OFFSET.spec]),
    ("network.socket-receive-buffer", &[&table::SOCKET_RECEIVE_BUFFER.spec]),
    ("network.socket-send-buffer", &[&table::SOCKET_SEND_BUFFER.spec]),
];

/// Returns the key that the alias with this normalized name sets for `role`, which is the other
/// role's key if only that role has the setting.
pub(super) fn find(normalized: &str, role: Role) -> Option<SettingKeyMatch> {
    static INDICES: LazyLock<BTreeMap<String, usize>> = LazyLock::new(|| {
        let names = ALIASES.iter().map(|(name, _)| format!("{PREFIX}{name}"));
        names.map(|name| normalize(&name)).zip(0..).collect()
    });
    let (name, rows) = ALIASES[*INDICES.get(normalized)?];
    let own = (rows.iter()).find_map(|row| keys_of(role).find(|key| key.is(row)));
    let key = own.unwrap_or_else(|| rows[0].only_key());
    Some(SettingKeyMatch {
        alias: Some(name),
        is_specific: !key.is(rows[0]),
        ..SettingKeyMatch::of(key)
    })
}
