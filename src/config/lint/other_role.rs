//! Detects protections that are configured only for the other role. Brokers and gateways often
//! share a file, but neither inherits the other's settings.

use super::wording::suggestion;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::schema::{SettingKey, table};
use crate::settings::ResolvedSettings;
use crate::source::origin::SettingSource;
use crate::value::kind::ValueKind;
use phalanx_gossip::member::Role;

/// A protection that has been enabled for the other role.
#[derive(Debug)]
pub(crate) struct OtherRoleProtection {
    /// The other role's key.
    key: &'static SettingKey,
    source: SettingSource,
}

impl Diagnostics {
    /// Records one of the other role's values if it enables a protection.
    pub(crate) fn note_other_role(
        &mut self,
        key: &'static SettingKey,
        value: &str,
        source: &SettingSource,
    ) {
        let value = value.trim();
        let has_token = key.spec.kind == ValueKind::ContactPoint && value.contains('@');
        let is_protection = key.guards_access() || key.is_tls_setup();
        let has_value = || !["", "[]"].contains(&value) && !key.is_default(value);
        if has_token || (is_protection && has_value()) {
            // Variables are read last, and take precedence.
            self.other_role.retain(|known| !known.key.is(key.spec));
            let source = source.clone();
            self.other_role.push(OtherRoleProtection { key, source });
        }
    }

    /// Reports the other role's protections that `role` neither has nor declines.
    ///
    /// This is an error if the protection would decide who may join, and otherwise a warning.
    pub(crate) fn check_other_role(&mut self, role: Role, settings: &ResolvedSettings) {
        let may_have_tls = settings.get(&table::TLS_ENABLED)
            || (self.is_embedded && !settings.setting(&table::TLS_ENABLED).is_explicit());
        let mut protections = std::mem::take(&mut self.other_role);
        // Credentials ask for TLS just as the switch does, and one error is enough for them all.
        let mut is_settled = settings.setting(&table::TLS_ENABLED).is_explicit()
            || protections.iter().any(|it| it.key.is_tls_switch());
        protections
            .retain(|it| !it.key.is_credential() || !std::mem::replace(&mut is_settled, true));
        for OtherRoleProtection { key, source } in protections {
            let own = match key.spec.kind {
                ValueKind::ContactPoint => table::TOKEN.key(role),
                _ if key.is_credential() => table::TLS_ENABLED.key(role),
                _ => key.spec.key(role),
            };
            // A default in the file may be left over from a template, so it can't decline what a
            // variable asks for.
            let is_declined = settings.alternatives(own).any(|setting| {
                setting.source.is_variable() || (setting.source.is_file() && source.is_file())
            });
            if is_declined || settings.restricts(own) {
                continue;
            }
            let text = format!("applies to the other role, so this {role} ignores it");
            let name = suggestion(&source, own);
            let remedy = match own.default {
                "" if own.spec.is_list => format!("set {name} too, if only to []"),
                "" => format!("set {name} too, or configure the roles separately"),
                default => format!("set {name} too, if only to {default}"),
            };
            let problem = Diagnostic::new(Some(key), &source, text, remedy);
            let admits_strangers = own.is_admission() && settings.enforces(own, may_have_tls);
            // A scenario may leave a role unprotected to see what happens.
            if own.is_tls_switch() || (admits_strangers && !self.is_scenario) {
                self.errors.push(problem);
            } else {
                self.warnings.push(problem);
            }
        }
    }
}
