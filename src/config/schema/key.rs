//! A setting's key for one role, and what is at stake if it loses its value.

use std::{fmt, ptr};

use super::row::{Group, Sensitivity, SettingSpec};
use super::table;
use crate::origin::SettingSource;
use crate::spelling::variable;
use crate::value::kind::ValueKind;
use phalanx_gossip::member::Role;

/// A configuration key, formed by combining a row of the settings table with a prefix.
#[derive(Debug)]
pub struct SettingKey {
    /// The dotted path, such as `zeebe.broker.network.security.enabled`.
    pub path: String,
    /// The environment variable in its compact spelling, such as
    /// `ZEEBE_BROKER_NETWORK_SECURITY_ENABLED`.
    pub variable: String,
    /// The role that reads this key, or `None` if both roles do.
    pub section: Option<Role>,
    /// The default value. An empty string means no default, or an empty list.
    pub default: &'static str,
    /// The table row that defines this key.
    pub spec: &'static SettingSpec,
}

impl SettingKey {
    pub(super) fn new(spec: &'static SettingSpec, role: Role) -> Self {
        let path = format!("{}.{}", spec.group.prefix(role), spec.name);
        let has_default = spec.default_role.is_none_or(|only| only == role);
        Self {
            variable: variable(&path),
            path,
            section: (!spec.group.is_management()).then_some(role),
            default: if has_default { spec.default } else { "" },
            spec,
        }
    }

    /// Returns whether this key is defined by `row`, as in `key.is(&table::PORT)`.
    #[must_use]
    pub fn is(&self, row: &SettingSpec) -> bool {
        ptr::eq(self.spec, row)
    }

    /// Returns whether the key enables TLS or supplies the credentials for it.
    #[must_use]
    pub fn is_tls_setup(&self) -> bool {
        self.spec.sensitivity() == Sensitivity::TlsSetup
    }

    /// Returns the variable's alternative spelling, with underscores between camel-case words.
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

    /// Describes the accepted values, for example as `list of host:port`.
    #[must_use]
    pub fn accepted_values(&self) -> String {
        let list = if self.spec.is_list { "list of " } else { "" };
        format!("{list}{}", self.spec.kind)
    }

    /// Spells the key as a variable or a path, matching the style used at `source`.
    pub(crate) fn spelled_like(&self, source: &SettingSource) -> &str {
        match source {
            SettingSource::Environment { variable } if !variable.contains('.') => &self.variable,
            _ => &self.path,
        }
    }

    pub(crate) fn is_read_by(&self, section: Role) -> bool {
        self.section.is_none_or(|owner| owner == section)
    }

    /// Returns whether this is the key that enables TLS between nodes.
    pub(crate) fn is_tls_switch(&self) -> bool {
        self.is(&table::TLS_ENABLED)
    }

    pub(crate) fn is_join_token(&self) -> bool {
        self.is(&table::TOKEN) || self.is(&table::TOKEN_FILE)
    }

    /// Returns whether the key supplies the join token or the management token.
    pub(crate) fn is_token(&self) -> bool {
        self.is_join_token() || self.is(&table::ADMIN_TOKEN) || self.is(&table::ADMIN_TOKEN_FILE)
    }

    pub(crate) const fn is_identity_rule(&self) -> bool {
        matches!(self.spec.kind, ValueKind::IdentityRule(_))
    }

    /// Returns whether the key is a security setting or a token. These settings must not be blank,
    /// because that is what templates and compose files produce when a secret is missing.
    pub(crate) fn is_security_setting(&self) -> bool {
        self.spec.sensitivity() != Sensitivity::Ordinary
    }

    /// Returns whether the key supplies this node's certificate, key or their password.
    pub(crate) fn is_credential(&self) -> bool {
        self.is_tls_setup() && !self.is_tls_switch()
    }

    /// Returns whether losing this key's value could make the node less secure.
    ///
    /// These values must never be dropped silently, whether through a typo or by being set only for
    /// the other role.
    pub(crate) fn guards_access(&self) -> bool {
        self.is_admission() || self.spec.sensitivity() == Sensitivity::GuardsAccess
    }

    /// Returns whether the key restricts who is admitted, as a token or an identity rule does.
    pub(crate) fn is_admission(&self) -> bool {
        self.spec.sensitivity() == Sensitivity::Admission
    }

    /// Returns whether the key only takes effect when TLS is enabled between nodes.
    pub(crate) fn needs_tls(&self) -> bool {
        self.spec.group == Group::Security && !self.spec.works_without_tls
    }

    /// Returns the advice for an empty value, including how to clear the setting on purpose.
    pub(crate) const fn empty_value_remedy(&self) -> &'static str {
        if self.spec.is_list {
            "set a value, or use [] for an empty list"
        } else {
            "set a value or remove the setting"
        }
    }

    /// Returns whether `text` parses to the key's default value.
    pub(crate) fn is_default(&self, text: &str) -> bool {
        let kind = self.spec.kind;
        !self.default.is_empty() && kind.parse(text.trim()) == kind.parse(self.default)
    }
}

impl fmt::Display for SettingKey {
    /// Writes the dotted path followed by the variable name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.path, self.variable)
    }
}
