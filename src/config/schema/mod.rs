//! The schema of every setting that Phalanx reads.
//!
//! A single table drives variable names, typo suggestions, `phalanx config env`, the node's
//! configuration and the reference documentation. A row yields one key for each role that has it.
//! Names and defaults follow Zeebe, and `camunda` lists the newer names for the same settings.

pub(crate) mod camunda;
mod key;
mod row;
#[rustfmt::skip]
pub mod table;

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use crate::spelling::variable;
pub use key::SettingKey;
pub use row::{Defaulted, Group, List, Optional, Row, SettingSpec, Shape};

use crate::spelling::normalize;
use phalanx_gossip::member::Role;

/// An older name for a gateway's contact points, which is still common in compose files.
const OLD_CONTACT_POINTS: &str = "zeebe.gateway.cluster.contactPoint";

/// A normalized name that refers to a key.
pub(super) struct SettingKeySpelling {
    pub(super) normalized: String,
    pub(super) key: &'static SettingKey,
}

/// The key that a name resolves to.
#[derive(Clone, Copy)]
pub(super) struct SettingKeyMatch {
    pub(super) key: &'static SettingKey,
    /// The element index, if the name refers to a list element.
    pub(super) index: Option<usize>,
    /// Camunda's name for the setting, if that was used.
    pub(super) alias: Option<&'static str>,
    /// Whether the alias overrides the key's other names, as `internal-api.host` does on a gateway.
    pub(super) is_specific: bool,
}

impl SettingKeyMatch {
    pub(super) const fn of(key: &'static SettingKey) -> Self {
        Self {
            key,
            index: None,
            alias: None,
            is_specific: false,
        }
    }
}

/// Returns every key, in documentation order.
pub fn keys() -> &'static [SettingKey] {
    static KEYS: LazyLock<Vec<SettingKey>> = LazyLock::new(|| {
        let of_role = |role| {
            table::ROWS
                .iter()
                .filter(move |spec| spec.role.is_none_or(|only| only == role))
                .map(move |spec| SettingKey::new(spec, role))
        };
        // The keys that both roles share are listed once, at the end.
        let broker = of_role(Role::Broker).filter(|key| key.section.is_some());
        broker.chain(of_role(Role::Gateway)).collect()
    });
    &KEYS
}

/// Returns the keys that apply to the given role.
pub fn keys_of(section: Role) -> impl Iterator<Item = &'static SettingKey> {
    keys().iter().filter(move |key| key.is_read_by(section))
}

/// Returns the key that a path or variable refers to, in any spelling. Camunda's names serve both
/// roles, and yield the broker's key if there is one.
#[must_use]
pub fn find_key(name: &str) -> Option<&'static SettingKey> {
    find(name, Role::Broker).map(|found| found.key)
}

/// Returns every accepted name, including old aliases.
pub(super) fn names() -> &'static [SettingKeySpelling] {
    static NAMES: LazyLock<Vec<SettingKeySpelling>> = LazyLock::new(|| {
        let current = keys().iter().map(|key| (key.path.as_str(), key));
        let old = [(OLD_CONTACT_POINTS, table::CONTACT_POINTS.key(Role::Gateway))];
        let spelling = |(name, key)| SettingKeySpelling {
            normalized: normalize(name),
            key,
        };
        current.chain(old).map(spelling).collect()
    });
    &NAMES
}

/// Looks up a path or a variable in any spelling. A list element is written as `list[0]`, `LIST_0`
/// or `LIST_0_`.
pub(super) fn find(name: &str, role: Role) -> Option<SettingKeyMatch> {
    static BY_NAME: LazyLock<BTreeMap<&str, &SettingKey>> =
        LazyLock::new(|| names().iter().map(|it| (&*it.normalized, it.key)).collect());
    let normalized = normalize(name);
    let list = normalized.trim_end_matches(|c: char| c.is_ascii_digit());
    let found = match camunda::find(list, role) {
        Some(found) => found,
        None => SettingKeyMatch::of(BY_NAME.get(list)?),
    };
    let index = match &normalized[list.len()..] {
        "" => None,
        digits => Some(digits.parse().ok().filter(|_| found.key.spec.is_list)?),
    };
    Some(SettingKeyMatch { index, ..found })
}

/// Returns the keys nested anywhere below `path`, which is empty for the top level.
pub(super) fn keys_below(path: &str) -> impl Iterator<Item = &'static SettingKey> + use<> {
    let prefix = match path {
        "" => String::new(),
        path => variable(path) + "_",
    };
    keys()
        .iter()
        .filter(move |key| key.variable.starts_with(&prefix))
}

impl SettingSpec {
    /// Returns whether `simulate --config` takes this setting from a broker's configuration.
    #[must_use]
    pub fn affects_detection(&self) -> bool {
        self.group == Group::Membership || table::UDP_ENABLED.only_key().is(self)
    }

    /// Returns this setting's key for `role`, or its only key if it belongs to the other role.
    #[must_use]
    pub fn key(&self, role: Role) -> &'static SettingKey {
        let own = keys_of(role).find(|key| key.is(self));
        own.unwrap_or_else(|| self.only_key())
    }

    /// Returns the key of a setting that has just one, as the management port's settings do. For
    /// any other setting, this is the broker's key.
    #[must_use]
    pub fn only_key(&self) -> &'static SettingKey {
        let found = keys().iter().find(|key| key.is(self));
        found.expect("every row should have a key")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::kind::ValueKind;

    #[test]
    fn setting_names_are_unique() {
        let mut words = BTreeMap::new();
        for name in names() {
            let earlier = words.insert(&name.normalized, &name.key.path);
            assert_eq!(earlier, None, "{}", name.key.path);
            // A trailing digit would be read as a list index, as in `a_1`.
            assert!(!name.normalized.ends_with(|c: char| c.is_ascii_digit()));
        }
    }

    #[test]
    fn camel_case_setting_has_two_env_var_spellings() {
        for (path, collapsed, underscored) in [
            (
                "zeebe.broker.network.internalApi.advertisedHost",
                "ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDHOST",
                "ZEEBE_BROKER_NETWORK_INTERNAL_API_ADVERTISED_HOST",
            ),
            (
                "management.server.port",
                "MANAGEMENT_SERVER_PORT",
                "MANAGEMENT_SERVER_PORT",
            ),
        ] {
            let key = find_key(path).unwrap();
            assert_eq!(key.variable, collapsed);
            assert_eq!(key.underscore_variable(), underscored);
        }
    }

    #[test]
    fn settings_have_valid_default_and_help() {
        for key in keys() {
            let spec = key.spec;
            let is_valid = key.default.is_empty() || spec.kind.parse(key.default).is_ok();
            assert!(is_valid, "the default for {} should be valid", key.path);
            assert!(spec.help.ends_with('.'), "{}", key.path);
        }
    }

    #[test]
    fn password_and_token_settings_are_secret() {
        for key in keys() {
            let name = key.path.rsplit('.').next().unwrap().to_lowercase();
            let is_path = matches!(key.spec.kind, ValueKind::Path);
            let is_time = name.ends_with("interval");
            let sounds_secret = ["pass", "secret", "token", "key"]
                .iter()
                .any(|normalized| name.contains(normalized));
            assert_eq!(
                key.spec.is_secret(),
                sounds_secret && !is_path && !is_time,
                "{}",
                key.path
            );
        }
    }
}
