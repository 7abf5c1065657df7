//! The table of settings, with every name that Phalanx reads, and every name of Zeebe that it
//! ignores.
//!
//! Variables, suggestions, `phalanx config env`, the options of a node and the checks of the
//! example file come from it. A row can belong to several sections. Names and defaults are Zeebe's.

#[rustfmt::skip]
mod table;

use std::fmt;
use std::sync::LazyLock;

use super::options::ConfigDraft;
use super::settings::Setting;
use crate::value::kind::ValueKind;
use phalanx_gossip::member::Role;
use table::{ALIASES, GROUPS, SettingGroup};

/// A key: one row of the table under one prefix.
#[derive(Debug)]
pub struct SettingKey {
    /// The path with dots, such as `zeebe.broker.network.security.enabled`.
    pub path: String,
    /// The environment variable without extra underscores, such as
    /// `ZEEBE_BROKER_NETWORK_SECURITY_ENABLED`.
    pub variable: String,
    /// The kind of node that reads it, or `None` for all.
    pub section: Option<Role>,
    /// Its row.
    pub spec: &'static SettingSpec,
    /// Its other names as paths, most of them Camunda's since 8.8. The first one overrides the
    /// others, and each overrides `path`.
    pub aliases: Vec<String>,
}

/// The properties of a key, without its prefix.
#[derive(Clone, Copy, Debug)]
pub struct SettingSpec {
    /// The path below the prefix.
    pub name: &'static str,
    /// The type of the value, or of each element of a list.
    pub kind: ValueKind,
    /// True for a list.
    pub is_list: bool,
    /// The default. An empty text means none, or the empty list.
    pub default: &'static str,
    /// True if it belongs to Zeebe, and Phalanx ignores it and everything below it.
    pub is_foreign: bool,
    /// True if the value is never printed.
    pub is_secret: bool,
    /// The meaning, in one line.
    pub help: &'static str,
    /// Writes the value into the options.
    pub(super) write: fn(&mut ConfigDraft, &Setting),
}

/// A name of a key, without capitals and separators.
pub(super) struct KeySpelling {
    pub(super) normalized: String,
    pub(super) key: &'static SettingKey,
    /// The rank. Aliases come before the path, and the lowest rank counts.
    pub(super) rank: usize,
}

/// The meaning of a name.
#[derive(Clone, Copy)]
pub(super) struct KeyMatch {
    pub(super) key: &'static SettingKey,
    /// See [`KeySpelling::rank`].
    pub(super) rank: usize,
    /// The number of an element of a list.
    pub(super) index: Option<usize>,
}

/// Returns every key, in the order of the documentation.
pub fn keys() -> &'static [SettingKey] {
    static KEYS: LazyLock<Vec<SettingKey>> = LazyLock::new(|| {
        let in_group = |group: &'static SettingGroup| {
            let key = move |spec| SettingKey::new(group, spec);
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
pub(super) fn names() -> &'static [KeySpelling] {
    static NAMES: LazyLock<Vec<KeySpelling>> = LazyLock::new(|| {
        let of_key = |key: &'static SettingKey| {
            key.aliases
                .iter()
                .chain([&key.path])
                .enumerate()
                .map(move |(rank, path)| KeySpelling {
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
pub(super) fn find(name: &str, section: Role) -> Option<KeyMatch> {
    let normalized = normalize(name);
    let list = normalized.trim_end_matches(|c: char| c.is_ascii_digit());
    let index: Option<usize> = normalized[list.len()..].parse().ok();
    let found = |name: &KeySpelling| {
        let spec = name.key.spec;
        let is_element = spec.is_list && index.is_some() && name.normalized == list;
        let is_same = name.normalized == normalized
            || (spec.is_foreign && normalized.starts_with(&name.normalized));
        (is_same || is_element).then_some(KeyMatch {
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

/// Returns only the letters and digits, in lower case. The result is equal for a path and each
/// spelling of its variable.
pub(super) fn normalize(name: &str) -> String {
    name.chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|c| c.to_ascii_lowercase())
        .collect()
}

/// Returns the variable of a path, without extra underscores.
#[must_use]
pub fn variable(path: &str) -> String {
    path.replace('-', "").replace('.', "_").to_ascii_uppercase()
}

impl SettingKey {
    fn new(group: &SettingGroup, spec: &'static SettingSpec) -> Self {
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
        Self {
            variable: variable(&path),
            section: group.section,
            spec,
            aliases: ALIASES.iter().filter_map(alias).collect(),
            path,
        }
    }

    /// Returns the variable with an underscore before each capital of the path.
    #[must_use]
    pub fn underscore_variable(&self) -> String {
        let mut name = String::with_capacity(self.variable.len() + 4);
        for c in self.path.chars() {
            match c {
                '.' | '-' => name.push('_'),
                _ if c.is_ascii_uppercase() => name.extend(['_', c]),
                _ => name.push(c.to_ascii_uppercase()),
            }
        }
        name
    }

    /// Returns a short description of the value, such as `list of host:port`.
    #[must_use]
    pub fn accepted_values(&self) -> String {
        let list = if self.spec.is_list { "list of " } else { "" };
        format!("{list}{}", self.spec.kind)
    }

    /// Returns whether a node of `section` reads the key.
    pub(super) fn is_read_by(&self, section: Role) -> bool {
        self.section.is_none_or(|owner| owner == section)
    }

    /// Returns whether the key switches TLS between nodes on.
    pub(super) fn is_tls_switch(&self) -> bool {
        self.path.ends_with(".security.enabled")
    }

    /// Returns whether the key is a list of identity rules.
    pub(super) const fn is_identity_rule(&self) -> bool {
        matches!(self.spec.kind, ValueKind::IdentityRule(_))
    }

    /// Returns whether the key is a token, an identity rule or the revocation file.
    pub(super) fn is_access_control(&self) -> bool {
        let suffixes = [".token", ".tokenFile", ".revokedCertificatesPath"];
        self.is_identity_rule() || suffixes.iter().any(|suffix| self.path.ends_with(suffix))
    }

    /// Returns whether the default of the key can be less secure than a value. A missing secret
    /// often arrives as an empty text, so an empty text never resets such a setting.
    pub(super) fn rejects_blank(&self) -> bool {
        let suffixes = [
            ".clientAuth",
            ".dialBack",
            ".filePermissions",
            ".hostnameVerification",
            ".onCertificateExpiry",
            ".requirePostQuantum",
            ".ssl.certificate",
            ".ssl.certificatePrivateKey",
            ".ssl.enabled",
            ".ssl.keyStore",
            ".ssl.trustCertificate",
            ".systemRoots",
            ".udpEnabled",
        ];
        self.is_access_control() || suffixes.iter().any(|suffix| self.path.ends_with(suffix))
    }

    /// Returns whether the key is about authentication or encryption.
    pub(super) fn is_security(&self) -> bool {
        let parts = [".security.", ".ssl."];
        parts.iter().any(|part| self.path.contains(part))
    }

    /// Returns whether a node must not start with the default because a placeholder is empty.
    pub(super) fn requires_placeholder_value(&self) -> bool {
        self.is_tls_switch() || self.path == "zeebe.broker.cluster.nodeId"
    }
}

impl fmt::Display for SettingKey {
    /// Writes the key as in a file, and its variable.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.path, self.variable)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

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
    fn setting_has_compact_and_underscored_env_var() {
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
