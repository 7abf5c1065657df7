//! Detects protections that are configured only for the other role. Brokers and gateways often
//! share a file, but neither inherits the other's settings.

use super::wording::{name_prefix, suggestion};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::schema::{self, SettingKey};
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
        let own_name = if has_token { "token" } else { other.spec.name };
        let has_value = !["", "[]"].contains(&value) && !other.is_default(value);
        let is_protection = other.guards_access() || other.is_tls_switch();
        let is_restriction = has_token || (is_protection && has_value);
        let is_own = |key: &&SettingKey| key.section.is_some() && key.spec.name == own_name;
        let own = schema::keys_of(section).find(is_own);
        let Some(key) = own.filter(|_| is_restriction) else {
            return;
        };
        let name_prefix = name_prefix(source, name);
        let text = format!("{name_prefix}applies to the other role, so this {section} ignores it");
        let remedy = format!("set {} too", suggestion(source, key));
        let diagnostic = Diagnostic::new(None, source, text, remedy);
        self.other_access_control.insert(&key.path, diagnostic);
    }
}
