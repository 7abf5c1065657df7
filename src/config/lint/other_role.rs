//! Detects protections that are configured only for the other role. Brokers and gateways often
//! share a file, but neither inherits the other's settings.

use crate::consumer::Consumer;
use crate::diagnostic::Diagnostics;
use crate::schema::{SettingKey, table};
use crate::settings::ResolvedSettings;
use crate::source::reader::{Leftovers, OtherRoleValue};
use crate::value::kind::ValueKind;
use phalanx_gossip::member::Role;

/// Reports the other role's protections that `role` neither has nor declines.
///
/// This is an error if the protection would decide who may join, and otherwise a warning.
pub(super) fn check(
    role: Role,
    consumer: Consumer,
    settings: &ResolvedSettings,
    leftovers: &Leftovers,
    diagnostics: &mut Diagnostics,
) {
    let switch = settings.setting(&table::TLS_ENABLED);
    let may_have_tls = settings.get(&table::TLS_ENABLED)
        || (consumer == Consumer::Application && !switch.is_explicit());
    let values = &leftovers.other_role;
    let has_switch = switch.is_explicit() || values.iter().any(|it| it.key.is_tls_switch());
    // Without a switch, credentials ask for TLS, and one error is enough for them all.
    let mut protections = protections(values);
    let credential = protections.iter().find(|it| it.key.is_credential());
    let credential = credential.copied().filter(|_| !has_switch);
    protections.retain(|it| !it.key.is_credential());

    for OtherRoleValue { key, source, .. } in protections.into_iter().chain(credential) {
        let own = match key.spec.kind {
            ValueKind::ContactPoint => table::TOKEN.key(role),
            _ if key.is_credential() => switch.key,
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
        let remedy = format!("set {} too, {}", own.spelled_like(source), way_out(own));
        let admits_strangers = own.is_admission() && settings.enforces(own, may_have_tls);
        if own.is_tls_switch() || (admits_strangers && consumer != Consumer::Scenario) {
            diagnostics.error(*key, source, text, remedy);
        } else {
            diagnostics.warning(*key, source, text, remedy);
        }
    }

    if let Some(first) = values.first().filter(|_| !leftovers.has_own_role) {
        let other = first.key.section.expect("both roles read a shared key");
        let text = format!(
            "this setting applies to the other role, and nothing is set under zeebe.{role}"
        );
        let remedy = format!("did you mean to start a {other}?");
        diagnostics.warning(None, &first.source, text, remedy);
    }
}

/// Returns the value with the highest precedence for each key that enables a protection.
fn protections(values: &[OtherRoleValue]) -> Vec<&OtherRoleValue> {
    let mut protections = Vec::<&OtherRoleValue>::new();
    for value in values {
        let (key, text) = (value.key, value.value.expose().trim());
        let has_token = key.spec.kind == ValueKind::ContactPoint && text.contains('@');
        let is_protection = has_token || key.guards_access() || key.is_tls_setup();
        if is_protection && !["", "[]"].contains(&text) {
            protections.retain(|known| !known.key.is(key.spec));
            protections.extend((!key.is_default(text)).then_some(value));
        }
    }
    protections
}

/// Says how to go without the protection that `key` configures.
fn way_out(key: &SettingKey) -> String {
    match key.default {
        "" if key.spec.is_list => "if only to []".to_owned(),
        "" => "or configure the roles separately".to_owned(),
        default => format!("if only to {default}"),
    }
}
