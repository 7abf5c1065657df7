//! Detects protections that are configured only for the other role. Brokers and gateways often
//! share a file, but neither inherits the other's settings.

use super::wording::{name_prefix, suggestion};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::schema::{SettingKey, table};
use crate::source::origin::SettingSource;
use crate::value::kind::ValueKind;
use phalanx_gossip::member::Role;

impl Diagnostics {
    /// Records a warning if one of the other role's keys enables a protection.
    pub(crate) fn check_other_role_key(
        &mut self,
        other: &SettingKey,
        name: &str,
        value: &str,
        source: &SettingSource,
        section: Role,
    ) {
        let value = value.trim();
        let has_token = other.spec.kind == ValueKind::ContactPoint && value.contains('@');
        let has_value = !["", "[]"].contains(&value) && !other.is_default(value);
        let is_protection = other.guards_access() || other.is_tls_switch();
        let is_restriction = has_token || (is_protection && has_value);
        let row = if has_token {
            &*table::TOKEN
        } else {
            other.spec
        };
        let mut recorded = self.other_access_control.iter();
        if !is_restriction || recorded.any(|(key, _)| key.is(row)) {
            return;
        }
        let key = row.key(section);
        let name_prefix = name_prefix(source, name);
        let text = format!("{name_prefix}applies to the other role, so this {section} ignores it");
        let remedy = format!("set {} too", suggestion(source, key));
        let diagnostic = Diagnostic::new(None, source, text, remedy);
        self.other_access_control.push((key, diagnostic));
    }
}
