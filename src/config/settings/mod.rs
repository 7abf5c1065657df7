//! Resolves each setting's final value and records where it came from.

mod display;
mod inline_secrets;
mod parse;
mod setting;

pub use display::{DisplayValue, SettingEntry};
pub use setting::Setting;

use std::sync::LazyLock;

use crate::consumer::Consumer;
use crate::diagnostic::Diagnostics;
use crate::origin::SettingSource;
use crate::schema::{self, Row, SettingKey, SettingSpec, Shape, table};
use crate::source::layer::{Layer, RawValue};
use phalanx_gossip::member::Role;
use phalanx_trust::Secret;

/// All of a role's settings, in documentation order. Empty for a node configured in code.
#[derive(Clone, Debug, Default)]
pub struct ResolvedSettings {
    settings: Vec<Setting>,
}

impl ResolvedSettings {
    /// Resolves a role's settings, preferring `overrides`, then the file, then the default. An
    /// invalid value is reported and replaced with the default.
    pub(crate) fn resolve(
        role: Role,
        file: &Layer,
        overrides: &Layer,
        diagnostics: &mut Diagnostics,
    ) -> Self {
        let resolve = |key| {
            let parsed = match overrides.get(key).or_else(|| file.get(key)) {
                Some(blank) if blank.is_blank => {
                    report_blank(blank, file.get(key), diagnostics);
                    None
                }
                Some(raw) => parse::setting(raw, diagnostics),
                None => None,
            };
            parsed.unwrap_or_else(|| Setting::default_of(key))
        };
        let settings = schema::keys_of(role).map(resolve).collect();
        Self { settings }
    }

    /// Returns an iterator over all settings.
    pub fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.settings.iter()
    }

    /// Returns all settings in printable form, with a separate entry for each list element.
    pub fn entries(&self) -> impl Iterator<Item = SettingEntry> {
        self.settings.iter().flat_map(Setting::entries)
    }

    /// Returns the keys whose values differ in `new`, which must be for the same role.
    #[must_use]
    pub fn changed(&self, new: &Self) -> Vec<&'static SettingKey> {
        // Writing out the default cluster size makes its broker a voter.
        let selects_voters = |it: &Setting| it.key.is(&table::CLUSTER_SIZE) && it.is_explicit();
        self.iter()
            .zip(new.iter())
            .filter(|(old, new)| {
                old.values().ne(new.values()) || selects_voters(old) != selects_voters(new)
            })
            .map(|(old, _)| old.key)
            .collect()
    }

    /// Returns a copy in which `row` has its value from `new`.
    pub(super) fn with_value_from(&self, new: &Self, row: &SettingSpec) -> Self {
        let mut updated = self.clone();
        if let Some(setting) = updated.settings.iter_mut().find(|it| it.key.is(row)) {
            setting.clone_from(new.setting(row));
        }
        updated
    }

    /// Returns a setting's value. A setting that only the other role has is read as its default.
    ///
    /// # Examples
    ///
    /// ```
    /// use phalanx_config::schema::table;
    /// use phalanx_gossip::member::Role;
    ///
    /// let settings = phalanx_config::load(Role::Gateway, None, std::iter::empty())?.settings;
    /// assert_eq!(settings.get(&table::PORT), 26_502);
    /// assert_eq!(settings.get(&table::ADVERTISED_PORT), None);
    /// # Ok::<(), phalanx_config::ConfigError>(())
    /// ```
    #[must_use]
    pub fn get<T, S: Shape>(&self, row: &Row<T, S>) -> S::Of<T> {
        row.read(self.setting(row).values())
    }

    /// Returns a setting together with its key and source, for use in messages.
    #[must_use]
    pub fn setting(&self, row: &SettingSpec) -> &Setting {
        static DEFAULTS: LazyLock<Vec<Setting>> =
            LazyLock::new(|| schema::keys().iter().map(Setting::default_of).collect());
        let mut all = self.iter().chain(DEFAULTS.iter());
        all.find(|setting| setting.key.is(row))
            .expect("every row should have a key")
    }

    /// Returns the settings that configure the same protection as `key`, including its own.
    pub(crate) fn alternatives(&self, key: &SettingKey) -> impl Iterator<Item = &Setting> {
        self.iter().filter(|setting| {
            let other = setting.key;
            other.is(key.spec)
                || (other.is_identity_rule() && key.is_identity_rule())
                || (other.is_token() && key.is_token() && other.spec.group == key.spec.group)
        })
    }

    /// Returns whether the protection that `key` configures differs from its default.
    pub(crate) fn restricts(&self, key: &SettingKey) -> bool {
        self.alternatives(key).any(|it| !it.has_default_value())
            || (key.is_join_token() && self.contact_token().is_some())
    }

    /// Returns whether `key` has any effect, given whether there is TLS between nodes.
    pub(crate) fn enforces(&self, key: &SettingKey, has_tls: bool) -> bool {
        // The management port checks client certificates against the cluster's revocations.
        let has_client_ca = || self.setting(&table::SSL_TRUST_CERTIFICATE).is_set();
        has_tls
            || !key.needs_tls()
            || (key.is(&table::REVOKED_CERTIFICATES_PATH) && has_client_ca())
    }

    /// Returns the join token embedded in the contact points, if any.
    pub(crate) fn contact_token(&self) -> Option<Secret> {
        let mut contacts = self.get(&table::CONTACT_POINTS).into_iter();
        contacts.find_map(|contact| contact.token)
    }

    /// Returns the first of `rows` that was explicitly given a value.
    #[must_use]
    pub fn first_set(&self, rows: &[&SettingSpec]) -> Option<&Setting> {
        let mut settings = rows.iter().map(|row| self.setting(row));
        settings.find(|setting| setting.is_set() && setting.is_explicit())
    }
}

/// Reports a blank value, which selects the default. That is an error if the file has another value.
fn report_blank(blank: &RawValue, in_file: Option<&RawValue>, diagnostics: &mut Diagnostics) {
    let RawValue { key, source, .. } = blank;
    // A flag is only blank when it clears a setting that it replaces.
    if matches!(source, SettingSource::Flag { .. }) {
        return;
    }
    let is_default = |raw| {
        let parsed = parse::setting(raw, &mut Diagnostics::new(Consumer::Daemon));
        parsed.is_some_and(|setting| setting.has_default_value())
    };
    if let Some(discarded) = in_file.filter(|raw| !raw.is_blank && !is_default(raw)) {
        let text = format!(
            "is empty and would discard the value at {}",
            discarded.source
        );
        let remedy = "set a value, or unset the variable to use the file's";
        return diagnostics.error(*key, source, text, remedy);
    }
    let text = match key.default {
        "" => "is empty, so it is treated as unset".to_owned(),
        default => format!("is empty, so the default ({default}) is used"),
    };
    diagnostics.warning(*key, source, text, key.empty_value_remedy());
}
