//! A row of the settings table, which is also the typed handle for reading its setting.

use std::marker::PhantomData;
use std::ops::Deref;

use crate::value::kind::{SettingValue, ValueKind};
use crate::value::typed::ValueType;
use phalanx_gossip::member::Role;

/// A handle for reading a setting with [`ResolvedSettings::get`](crate::ResolvedSettings::get).
///
/// `T` is the value's type, and `S` says whether it is read as a `T`, an `Option<T>` or a `Vec<T>`.
/// The same handle serves brokers and gateways, even though their paths differ.
#[derive(Debug)]
pub struct Row<T, S = Defaulted> {
    pub(super) spec: SettingSpec,
    convert: fn(&SettingValue) -> Option<T>,
    shape: PhantomData<S>,
}

/// The untyped part of a [`Row`], for code that treats all settings alike.
#[derive(Debug)]
pub struct SettingSpec {
    /// The group that determines the path's prefix.
    pub group: Group,
    /// The path relative to the prefix.
    pub name: &'static str,
    /// The value's type, or the element type for a list.
    pub kind: ValueKind,
    /// Whether the setting takes a list of values.
    pub is_list: bool,
    /// A one-line description.
    pub help: &'static str,
    /// For a path, the alternative setting that takes the file's contents.
    pub(crate) inline: Option<&'static Self>,
    pub(super) conflicts: &'static [&'static Self],
    pub(super) default: &'static str,
    /// The only role that `default` applies to, if it doesn't apply to both.
    pub(super) default_role: Option<Role>,
    /// The only role that has this setting, if they don't both have it.
    pub(super) role: Option<Role>,
    /// Overrides the group's sensitivity.
    pub(super) sensitivity: Option<Sensitivity>,
    pub(super) works_without_tls: bool,
}

/// A set of settings that share a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Hosts, sockets and transports.
    Network,
    /// The cluster port.
    InternalApi,
    /// TLS between nodes.
    Security,
    /// The node's identity and how it joins.
    Cluster,
    /// Gossip and failure detection.
    Membership,
    /// The management port.
    Management,
    /// TLS on the management port.
    ManagementTls,
}

/// What is at stake if a setting loses its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sensitivity {
    Ordinary,
    /// The node could become less secure without anyone noticing.
    GuardsAccess,
    /// Like `GuardsAccess`, for a setting that restricts who is admitted. Its default admits the
    /// most.
    Admission,
    /// The setting enables TLS or supplies its credentials. The TLS switch has its own checks, and
    /// a node won't start without its credentials.
    TlsSetup,
}

impl Group {
    /// Returns the group's dotted prefix for a role.
    pub(crate) const fn prefix(self, role: Role) -> &'static str {
        match (self, role) {
            (Self::Network, Role::Broker) => "zeebe.broker.network",
            (Self::InternalApi, Role::Broker) => "zeebe.broker.network.internalApi",
            (Self::Security, Role::Broker) => "zeebe.broker.network.security",
            (Self::Cluster, Role::Broker) => "zeebe.broker.cluster",
            (Self::Membership, Role::Broker) => "zeebe.broker.cluster.membership",
            (Self::Network | Self::InternalApi | Self::Cluster, Role::Gateway) => {
                "zeebe.gateway.cluster"
            }
            (Self::Security, Role::Gateway) => "zeebe.gateway.cluster.security",
            (Self::Membership, Role::Gateway) => "zeebe.gateway.cluster.membership",
            (Self::Management, _) => "management.server",
            (Self::ManagementTls, _) => "management.server.ssl",
        }
    }

    /// Returns whether the group configures the management port, whose keys both roles share.
    #[must_use]
    pub const fn is_management(self) -> bool {
        matches!(self, Self::Management | Self::ManagementTls)
    }

    /// Returns whether the group's settings guard access unless their rows say otherwise, so that
    /// a new one is protected by default.
    pub(crate) const fn guards_access(self) -> bool {
        matches!(self, Self::Security | Self::ManagementTls)
    }
}

/// How many values a setting has.
pub trait Shape {
    /// The type that a setting with values of type `T` is read as.
    type Of<T>;

    /// Collects a setting's values.
    fn collect<T>(values: impl Iterator<Item = T>) -> Self::Of<T>;
}

/// Marks a setting that always has a value because it has a default.
#[derive(Debug)]
pub enum Defaulted {}

/// Marks a setting that may be unset.
#[derive(Debug)]
pub enum Optional {}

/// Marks a setting that takes any number of values.
#[derive(Debug)]
pub enum List {}

impl Shape for Defaulted {
    type Of<T> = T;

    fn collect<T>(mut values: impl Iterator<Item = T>) -> T {
        values.next().expect("the setting should have a default")
    }
}

impl Shape for Optional {
    type Of<T> = Option<T>;

    fn collect<T>(mut values: impl Iterator<Item = T>) -> Option<T> {
        values.next()
    }
}

impl Shape for List {
    type Of<T> = Vec<T>;

    fn collect<T>(values: impl Iterator<Item = T>) -> Vec<T> {
        values.collect()
    }
}

impl<T> Row<T, Optional> {
    pub(super) const fn new(
        group: Group,
        help: &'static str,
        name: &'static str,
        value: ValueType<T>,
    ) -> Self {
        Self {
            spec: SettingSpec {
                group,
                name,
                kind: value.kind,
                is_list: false,
                help,
                inline: None,
                conflicts: &[],
                default: "",
                default_role: None,
                role: None,
                sensitivity: None,
                works_without_tls: false,
            },
            convert: value.convert,
            shape: PhantomData,
        }
    }

    /// Sets the default, written as an operator would write it.
    pub(super) const fn default(mut self, text: &'static str) -> Row<T> {
        self.spec.default = text;
        self.reshape()
    }

    pub(super) const fn default_for(mut self, role: Role, text: &'static str) -> Self {
        self.spec.default = text;
        self.spec.default_role = Some(role);
        self
    }

    pub(super) const fn list(mut self) -> Row<T, List> {
        self.spec.is_list = true;
        self.reshape()
    }

    const fn reshape<S>(self) -> Row<T, S> {
        Row {
            spec: self.spec,
            convert: self.convert,
            shape: PhantomData,
        }
    }
}

impl<T, S: Shape> Row<T, S> {
    pub(super) const fn only(mut self, role: Role) -> Self {
        self.spec.role = Some(role);
        self
    }

    pub(super) const fn or_inline<U>(mut self, inline: &'static Row<U, Optional>) -> Self {
        self.spec.inline = Some(&inline.spec);
        self
    }

    pub(super) const fn conflicts_with(mut self, others: &'static [&'static SettingSpec]) -> Self {
        self.spec.conflicts = others;
        self
    }

    pub(super) const fn guards_access(mut self) -> Self {
        self.spec.sensitivity = Some(Sensitivity::GuardsAccess);
        self
    }

    pub(super) const fn admission(mut self) -> Self {
        self.spec.sensitivity = Some(Sensitivity::Admission);
        self
    }

    pub(super) const fn tls_setup(mut self) -> Self {
        self.spec.sensitivity = Some(Sensitivity::TlsSetup);
        self
    }

    pub(super) const fn works_without_tls(mut self) -> Self {
        self.spec.works_without_tls = true;
        self
    }

    /// Converts values that were parsed for this row.
    pub(crate) fn read<'v>(&self, values: impl Iterator<Item = &'v SettingValue>) -> S::Of<T> {
        let convert = |value| (self.convert)(value).expect("a valid value should fit its type");
        S::collect(values.map(convert))
    }
}

impl<T, S> Deref for Row<T, S> {
    type Target = SettingSpec;

    fn deref(&self) -> &SettingSpec {
        &self.spec
    }
}

impl SettingSpec {
    /// Returns whether the value must never be printed.
    pub(crate) fn is_secret(&self) -> bool {
        self.kind == ValueKind::Secret
    }

    /// Returns the settings that can't be combined with this one. Only one row of each pair lists
    /// the other.
    pub(crate) fn conflicts(&self) -> impl Iterator<Item = &'static Self> {
        self.conflicts.iter().copied().chain(self.inline)
    }

    pub(super) fn sensitivity(&self) -> Sensitivity {
        match self.sensitivity {
            Some(sensitivity) => sensitivity,
            None if self.group.guards_access() => Sensitivity::GuardsAccess,
            None => Sensitivity::Ordinary,
        }
    }
}
