//! [`SettingKey`] describes a setting, and [`Setting`] adds its parsed value.

use std::fmt;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use crate::draft::ConfigDraft;
use crate::source::origin::SettingSource;
use crate::value::contact_point::ContactUrl;
use crate::value::kind::{SettingValue, ValueKind};
use phalanx_gossip::member::Role;
use phalanx_trust::Secret;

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
    /// The table row that defines this key.
    pub spec: &'static SettingSpec,
}

/// A row of the settings table, which defines a setting independently of its prefix.
#[derive(Clone, Copy, Debug)]
pub struct SettingSpec {
    /// The path relative to the prefix.
    pub name: &'static str,
    /// The value's type, or the element type for a list.
    pub kind: ValueKind,
    /// Whether the setting takes a list of values.
    pub is_list: bool,
    /// The default value. An empty string means no default, or an empty list.
    pub default: &'static str,
    /// Whether the value is secret and must never be printed.
    pub is_secret: bool,
    /// A one-line description.
    pub help: &'static str,
    /// Applies the value to the draft configuration.
    pub(crate) write: fn(&mut ConfigDraft, &Setting),
}

/// A key together with its parsed value and where that value came from.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The key's definition in the schema.
    pub key: &'static SettingKey,
    /// The value or list elements, each with its own source. Empty if the setting has no value.
    pub values: Vec<(SettingValue, SettingSource)>,
    /// Where the value came from. For a list, this is the first element's source.
    pub source: SettingSource,
}

impl SettingKey {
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

    pub(crate) fn is_read_by(&self, section: Role) -> bool {
        self.section.is_none_or(|owner| owner == section)
    }

    /// Returns whether this is the key that enables TLS between nodes.
    pub(crate) fn is_tls_switch(&self) -> bool {
        self.path.ends_with(".security.enabled")
    }

    pub(crate) fn is_udp_switch(&self) -> bool {
        self.path.ends_with(".udpEnabled")
    }

    pub(crate) const fn is_identity_rule(&self) -> bool {
        matches!(self.spec.kind, ValueKind::IdentityRule(_))
    }

    /// Returns whether the key is a security setting or a token. These settings reject empty
    /// strings, because templates and compose files produce an empty string when a secret is
    /// missing.
    pub(crate) fn is_security_setting(&self) -> bool {
        self.security_name().is_some() || self.spec.name.starts_with("ssl.") || self.guards_access()
    }

    /// Returns whether losing this key's value could make the node less secure.
    ///
    /// These values must never be dropped silently, whether through a bare key or by being set only
    /// for the other role. TLS settings count by default, so new ones are covered automatically.
    /// There are two exceptions: the TLS switch has its own checks, and a node won't start without
    /// its credentials.
    pub(crate) fn guards_access(&self) -> bool {
        if let Some(name) = self.security_name() {
            let exceptions = ["enabled", "certificateChain", "keyStore", "privateKey"];
            return !exceptions.iter().any(|start| name.starts_with(start));
        }
        let name = self.spec.name;
        (name.starts_with("ssl.") && !self.spec.is_secret)
            || name.starts_with("token")
            || self.is_udp_switch()
    }

    /// Returns whether the key only takes effect when TLS is enabled between nodes.
    pub(crate) fn needs_tls(&self) -> bool {
        let without_tls = ["enabled", "dialBack", "handshakeTimeout", "reloadInterval"];
        let name = self.security_name();
        name.is_some_and(|name| !without_tls.contains(&name))
    }

    /// Returns the advice for an empty value, including how to clear the setting on purpose.
    pub(crate) const fn empty_value_remedy(&self) -> &'static str {
        if self.is_identity_rule() {
            "set a value, or use [] for no rules"
        } else {
            "set a value or remove the setting"
        }
    }

    /// Returns whether `text` parses to the key's default value.
    pub(crate) fn is_default(&self, text: &str) -> bool {
        let SettingSpec { kind, default, .. } = self.spec;
        !default.is_empty() && kind.parse(text.trim()) == kind.parse(default)
    }

    /// Returns the path relative to `security`, if the key is in that section.
    pub(crate) fn security_name(&self) -> Option<&str> {
        Some(self.path.split_once(".security.")?.1)
    }

    /// Returns whether to warn if the key accidentally falls back to its default. This applies to
    /// defaults that would disable TLS or give every broker node id 0.
    pub(crate) fn has_risky_default(&self) -> bool {
        self.is_tls_switch() || self.path == "zeebe.broker.cluster.nodeId"
    }
}

impl fmt::Display for SettingKey {
    /// Writes the dotted path followed by the variable name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.path, self.variable)
    }
}

/// Typed accessors. The schema fixes each key's kind, so a type mismatch is unreachable.
impl Setting {
    /// Returns whether the setting has a value, which may be its default.
    #[must_use]
    pub fn is_set(&self) -> bool {
        !self.values.is_empty()
    }

    pub(crate) fn bool(&self) -> bool {
        matches!(self.values[..], [(SettingValue::Bool(true), _)])
    }

    /// Returns the element of `all` at the same index as the selected choice.
    pub(crate) fn one_of<T, const N: usize>(&self, all: [T; N]) -> T {
        let (ValueKind::Choice(words), text) = (self.key.spec.kind, self.text()) else {
            unreachable!("{self:?}")
        };
        words
            .iter()
            .zip(all)
            .filter_map(|(word, value)| (*word == text).then_some(value))
            .next()
            .expect("every choice has a value")
    }

    pub(crate) fn duration(&self) -> Duration {
        match self.values[..] {
            [(SettingValue::Duration(duration), _)] => duration,
            _ => unreachable!("{self:?}"),
        }
    }

    pub(crate) fn int(&self) -> i64 {
        match self.values[..] {
            [(SettingValue::Int(number), _)] => number,
            _ => unreachable!("{self:?}"),
        }
    }

    pub(crate) fn count(&self) -> NonZeroUsize {
        let number = usize::try_from(self.int()).ok().and_then(NonZeroUsize::new);
        number.expect("the schema only allows positive counts")
    }

    pub(crate) fn port(&self) -> u16 {
        self.port_unless_off()
            .expect("the schema only allows valid ports")
    }

    /// Returns the port, or `None` if it is disabled with -1.
    pub(crate) fn port_unless_off(&self) -> Option<u16> {
        u16::try_from(self.int()).ok()
    }

    pub(crate) fn size(&self) -> u64 {
        match self.values[..] {
            [(SettingValue::Size(bytes), _)] => bytes,
            _ => unreachable!("{self:?}"),
        }
    }

    /// Returns the size as a `usize`, saturating if it doesn't fit.
    pub(crate) fn bytes(&self) -> usize {
        usize::try_from(self.size()).unwrap_or(usize::MAX)
    }

    pub(crate) fn secret(&self) -> Secret {
        match &self.values[..] {
            [(SettingValue::Secret(secret), _)] => secret.clone(),
            _ => unreachable!("{self:?}"),
        }
    }

    /// Returns the value as a string, which is empty if the setting has no value.
    pub(crate) fn text(&self) -> String {
        self.texts().pop().unwrap_or_default()
    }

    pub(crate) fn texts(&self) -> Vec<String> {
        self.values
            .iter()
            .map(|(value, _)| value.to_string())
            .collect()
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.text().into()
    }

    pub(crate) fn contacts(&self) -> impl Iterator<Item = (&ContactUrl, &SettingSource)> {
        self.values.iter().map(move |(value, source)| match value {
            SettingValue::ContactPoint(contact) => (contact, source),
            _ => unreachable!("{self:?}"),
        })
    }
}
