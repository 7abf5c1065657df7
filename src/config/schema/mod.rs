//! The table of settings, with every name that Phalanx reads, and every name of Zeebe that it
//! ignores.
//!
//! Variables, suggestions, `phalanx config env`, the options of a node and the tables of the
//! reference come from it. A row can belong to several sections. Names and defaults are Zeebe's.

mod key;
#[rustfmt::skip]
mod table;

use std::sync::LazyLock;

pub(crate) use crate::spelling::normalize;
pub use crate::spelling::variable;
pub use key::{Setting, SettingKey, SettingSpec};

use phalanx_gossip::member::Role;
use table::{ALIASES, GROUPS, SettingGroup};

/// One normalized spelling of a key.
pub(super) struct SettingKeySpelling {
    pub(super) normalized: String,
    pub(super) key: &'static SettingKey,
    /// The rank. Aliases come before the path, and the lowest rank wins.
    pub(super) rank: usize,
}

/// The key that a name resolves to.
#[derive(Clone, Copy)]
pub(super) struct SettingKeyMatch {
    pub(super) key: &'static SettingKey,
    /// See [`SettingKeySpelling::rank`].
    pub(super) rank: usize,
    /// The number of an element of a list.
    pub(super) index: Option<usize>,
}

/// Returns every key, in the order of the documentation.
pub fn keys() -> &'static [SettingKey] {
    static KEYS: LazyLock<Vec<SettingKey>> = LazyLock::new(|| {
        let in_group = |group: &'static SettingGroup| {
            let key = move |spec| build_key(group, spec);
            group.rows.iter().copied().flatten().map(key)
        };
        GROUPS.iter().flat_map(in_group).collect()
    });
    &KEYS
}

/// Returns the keys that a node of this section reads, without those that Phalanx ignores.
pub fn keys_of(section: Role) -> impl Iterator<Item = &'static SettingKey> {
    let is_read = move |key: &&SettingKey| key.is_read_by(section) && !key.spec.is_foreign;
    keys().iter().filter(is_read)
}

/// Returns the names of all keys.
pub(super) fn names() -> &'static [SettingKeySpelling] {
    static NAMES: LazyLock<Vec<SettingKeySpelling>> = LazyLock::new(|| {
        let of_key = |key: &'static SettingKey| {
            key.aliases
                .iter()
                .chain([&key.path])
                .enumerate()
                .map(move |(rank, path)| SettingKeySpelling {
                    normalized: normalize(path),
                    key,
                    rank,
                })
        };
        keys().iter().flat_map(of_key).collect()
    });
    &NAMES
}

/// Returns the key of a path or a variable for a node of `section`, in any spelling. The element of
/// a list is `list[0]`, `LIST_0` or `LIST_0_`.
pub(super) fn find(name: &str, section: Role) -> Option<SettingKeyMatch> {
    let normalized = normalize(name);
    let list = normalized.trim_end_matches(|c: char| c.is_ascii_digit());
    let index: Option<usize> = normalized[list.len()..].parse().ok();
    let found = |name: &SettingKeySpelling| {
        let spec = name.key.spec;
        let is_element = spec.is_list && index.is_some() && name.normalized == list;
        let is_same = name.normalized == normalized
            || (spec.is_foreign && normalized.starts_with(&name.normalized));
        (is_same || is_element).then_some(SettingKeyMatch {
            key: name.key,
            rank: name.rank,
            index: index.filter(|_| is_element),
        })
    };
    let found = names().iter().filter_map(found);
    // Both kinds of nodes have many of Camunda's names.
    found.min_by_key(|found| !found.key.is_read_by(section))
}

/// Returns the key at `path`, which must have the spelling of the table.
///
/// # Panics
///
/// If the table does not have the key.
pub(super) fn key(path: &str) -> &'static SettingKey {
    let found = keys().iter().find(|key| key.path == path);
    found.unwrap_or_else(|| panic!("the schema has no key {path}"))
}

/// Returns the key of the setting `name` for TLS between nodes of `section`.
pub(super) fn security_key(section: Role, name: &str) -> &'static SettingKey {
    key(&format!("{}.{name}", security(section)))
}

/// Returns the section with the TLS settings of nodes of `section`.
pub(super) const fn security(section: Role) -> &'static str {
    match section {
        Role::Broker => "zeebe.broker.network.security",
        Role::Gateway => "zeebe.gateway.cluster.security",
    }
}

fn build_key(group: &SettingGroup, spec: &'static SettingSpec) -> SettingKey {
    let path = format!("{}.{}", group.prefix, spec.name);
    let alias = |alias: &table::SettingAlias| {
        let target = match group.section? {
            Role::Broker => alias.broker?,
            Role::Gateway => alias.gateway?,
        };
        let below = path.strip_prefix(target)?;
        let is_below = below.is_empty() || below.starts_with('.');
        is_below.then(|| format!("{}{below}", alias.name))
    };
    SettingKey {
        variable: variable(&path),
        section: group.section,
        spec,
        aliases: ALIASES.iter().filter_map(alias).collect(),
        path,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::value::kind::ValueKind;

    #[test]
    fn setting_names_are_unique() {
        let mut words = BTreeMap::new();
        for name in names() {
            let owner = (&name.normalized, name.key.section);
            let earlier = words.insert(owner, &name.key.path);
            assert_eq!(earlier, None, "{}", name.key.path);
            // `a_1` would be element 1 of the list `a`.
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
            let key = key(path);
            assert_eq!(key.variable, collapsed);
            assert_eq!(key.underscore_variable(), underscored);
        }
    }

    #[test]
    fn settings_have_valid_default_and_help() {
        for key in keys() {
            let spec = key.spec;
            let is_valid = spec.default.is_empty() || spec.kind.parse(spec.default).is_ok();
            assert!(is_valid, "{}", key.path);
            let is_documented = spec.help.ends_with('.') && spec.help.len() < 100;
            assert!(is_documented || spec.is_foreign, "{}", key.path);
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
                key.spec.is_secret,
                sounds_secret && !is_path && !is_time,
                "{}",
                key.path
            );
        }
    }
}
