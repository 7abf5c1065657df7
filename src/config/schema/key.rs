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
    /// True if the value is never printed.
    pub is_secret: bool,
    /// The meaning, in one line.
    pub help: &'static str,
    /// Writes the value into the options.
    pub(crate) write: fn(&mut ConfigDraft, &Setting),
}

/// A key, its value, and the source of the value.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The definition of the key in the schema.
    pub key: &'static SettingKey,
    /// The value, or the elements of a list, each with its own source. It may be empty.
    pub values: Vec<(SettingValue, SettingSource)>,
    /// The source. For a list, it is that of the first element.
    pub source: SettingSource,
}

impl SettingKey {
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
    pub(crate) fn is_read_by(&self, section: Role) -> bool {
        self.section.is_none_or(|owner| owner == section)
    }

    /// Returns whether the key switches TLS between nodes on.
    pub(crate) fn is_tls_switch(&self) -> bool {
        self.path.ends_with(".security.enabled")
    }

    /// Returns whether the key switches gossip over UDP on.
    pub(crate) fn is_udp_switch(&self) -> bool {
        self.path.ends_with(".udpEnabled")
    }

    /// Returns whether the key is a list of identity rules.
    pub(crate) const fn is_identity_rule(&self) -> bool {
        matches!(self.spec.kind, ValueKind::IdentityRule(_))
    }

    /// Returns whether the key is a security setting or a token, for which an empty string is an
    /// error. Templates and compose files render a missing secret that way.
    pub(crate) fn is_security_setting(&self) -> bool {
        self.security_name().is_some() || self.spec.name.starts_with("ssl.") || self.guards_access()
    }

    /// Returns whether a node may be less secure if the value of the key is lost. Such a value must
    /// not get lost silently, whether through a bare key or by being set only for the other role.
    ///
    /// All settings for TLS count, so that a new one does too. The exceptions cannot get lost
    /// silently: the switch has its own checks, and a node does not start without its credentials.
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

    /// Returns whether the key has an effect only with TLS between nodes.
    pub(crate) fn needs_tls(&self) -> bool {
        let without_tls = ["enabled", "dialBack", "handshakeTimeout", "reloadInterval"];
        let name = self.security_name();
        name.is_some_and(|name| !without_tls.contains(&name))
    }

    /// Returns the remedy for an empty value, including how to remove the setting on purpose.
    pub(crate) const fn empty_value_remedy(&self) -> &'static str {
        if self.is_identity_rule() {
            "set a value, or use [] for no rules"
        } else {
            "set a value or remove the setting"
        }
    }

    /// Returns whether `text` means the same as the default of the key.
    pub(crate) fn is_default(&self, text: &str) -> bool {
        let SettingSpec { kind, default, .. } = self.spec;
        !default.is_empty() && kind.parse(text.trim()) == kind.parse(default)
    }

    /// Returns the path below `security`, if the key is in that section.
    pub(crate) fn security_name(&self) -> Option<&str> {
        Some(self.path.split_once(".security.")?.1)
    }

    /// Returns whether falling back to the default by accident deserves a warning: TLS would be
    /// off, or every broker would be node 0.
    pub(crate) fn has_risky_default(&self) -> bool {
        self.is_tls_switch() || self.path == "zeebe.broker.cluster.nodeId"
    }
}

impl fmt::Display for SettingKey {
    /// Writes the key as in a file, and its variable.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.path, self.variable)
    }
}

/// Typed access for the options. The kinds of the schema make the other cases impossible.
impl Setting {
    /// Returns whether there is a value.
    #[must_use]
    pub fn is_set(&self) -> bool {
        !self.values.is_empty()
    }

    pub(crate) fn bool(&self) -> bool {
        matches!(self.values[..], [(SettingValue::Bool(true), _)])
    }

    /// Returns the element of `all` with the index of the chosen word.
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

    /// Returns the port, or `None` for -1.
    pub(crate) fn port_unless_off(&self) -> Option<u16> {
        u16::try_from(self.int()).ok()
    }

    pub(crate) fn size(&self) -> u64 {
        match self.values[..] {
            [(SettingValue::Size(bytes), _)] => bytes,
            _ => unreachable!("{self:?}"),
        }
    }

    /// Returns a size in memory. Sizes above the address space become the largest possible one.
    pub(crate) fn bytes(&self) -> usize {
        usize::try_from(self.size()).unwrap_or(usize::MAX)
    }

    pub(crate) fn secret(&self) -> Secret {
        match &self.values[..] {
            [(SettingValue::Secret(secret), _)] => secret.clone(),
            _ => unreachable!("{self:?}"),
        }
    }

    /// Returns the text of any value. It is empty if there is none.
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

    /// Returns the contact points, each with its source.
    pub(crate) fn contacts(&self) -> impl Iterator<Item = (&ContactUrl, &SettingSource)> {
        self.values.iter().map(move |(value, source)| match value {
            SettingValue::ContactPoint(contact) => (contact, source),
            _ => unreachable!("{self:?}"),
        })
    }
}
