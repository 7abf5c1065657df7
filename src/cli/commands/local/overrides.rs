//! Decides which of the user's environment variables are passed on to the nodes.

use std::fmt;

use serde::Serialize;

use phalanx_common::escape_line;
use phalanx_config::LOG_LEVEL_VARIABLE;
use phalanx_config::schema::{self, Group, SettingKey, SettingSpec, table};
use phalanx_gossip::member::Role;

/// The names of the user's variables, grouped by effect. Values are never shown, as they may be
/// secrets.
#[derive(Debug, Default, Serialize)]
pub(super) struct Overrides {
    /// Variables that take effect on every node.
    applied: Vec<String>,
    /// Variables that are withheld because `local` must choose these settings itself.
    conflicting: Vec<String>,
    /// Variables that brokers don't read. They are passed on anyway, so that a misspelled security
    /// setting is rejected as usual.
    unused: Vec<String>,
}

impl Overrides {
    /// Classifies the variables in `environment`.
    ///
    /// `is_chosen` takes a key and the user's value, and returns whether `local` would set that
    /// value on every node anyway. If so, the variable isn't a conflict.
    pub(super) fn new(
        environment: impl Iterator<Item = (String, String)>,
        tls: bool,
        is_chosen: impl Fn(&SettingKey, &str) -> bool,
    ) -> Self {
        let mut overrides = Self::default();
        let mut environment: Vec<_> = environment.collect();
        environment.sort();
        for (name, value) in environment {
            let list = match schema::find_key(&name) {
                Some(key) if key.section == Some(Role::Gateway) => &mut overrides.unused,
                Some(key) if is_reserved(key, tls) && !is_chosen(key, &value) => {
                    &mut overrides.conflicting
                }
                Some(_) => &mut overrides.applied,
                None if name == LOG_LEVEL_VARIABLE => &mut overrides.applied,
                None if name.to_ascii_uppercase().starts_with("ZEEBE") => &mut overrides.unused,
                None => continue,
            };
            list.push(name);
        }
        overrides
    }

    /// Returns the variables that the nodes must not inherit.
    pub(super) fn withheld(&self) -> &[String] {
        &self.conflicting
    }
}

impl fmt::Display for Overrides {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (heading, names) in [
            ("Applied to all nodes", &self.applied),
            ("Ignored (overridden by `local`)", &self.conflicting),
            ("Ignored (not a broker setting)", &self.unused),
        ] {
            if !names.is_empty() {
                let names: Vec<_> = names.iter().map(|name| escape_line(name)).collect();
                writeln!(f, "{heading}:\n  {}\n", names.join("\n  "))?;
            }
        }
        Ok(())
    }
}

/// Returns whether the setting identifies, locates or connects the nodes, or `--tls` replaces it.
fn is_reserved(key: &SettingKey, tls: bool) -> bool {
    let topology: [&SettingSpec; _] = [
        &table::ADVERTISED_HOST,
        &table::CLUSTER_SIZE,
        &table::CONTACT_POINTS,
        &table::HOST,
        &table::NODE_ID,
        &table::PORT_OFFSET,
        &table::QUIC_PORT,
        &table::ZONE,
    ];
    key.spec.group.is_management()
        || key.spec.group == Group::InternalApi
        || topology.iter().any(|row| key.is(row))
        || (tls && key.is_tls_setup())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_conflict_only_with_tls_flag() {
        let key = "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATE_KEY_PATH";
        let policy = "ZEEBE_BROKER_NETWORK_SECURITY_CLIENTAUTH";
        let [plaintext, with_tls] = [false, true].map(|tls| {
            let environment = [key, policy].map(|name| (name.to_owned(), "a".to_owned()));
            Overrides::new(environment.into_iter(), tls, |_, _| false)
        });
        assert_eq!(plaintext.applied, [policy, key]);
        assert_eq!(with_tls.applied, [policy]);
        assert_eq!(with_tls.conflicting, [key]);
    }
}
