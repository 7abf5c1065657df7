//! Decides what to do about names that aren't in the schema.
//!
//! An unknown name is normally just a warning, since configurations written for Zeebe contain many
//! settings that Phalanx has no use for.

use std::collections::BTreeMap;

use super::name::Name;
use super::section::Section;
use crate::assemble::admin_tls_trigger;
use crate::consumer::Consumer;
use crate::diagnostic::Diagnostics;
use crate::origin::SettingSource;
use crate::schema::{SettingKey, table};
use crate::settings::ResolvedSettings;
use crate::source::java;
use crate::source::reader::{Leftovers, UnknownName};
use crate::value::kind::ValueKind;
use crate::value::list::{self, ListForm};
use crate::value::parse;
use phalanx_gossip::member::Role;

/// The maximum number of unknown names, each of which is compared with every setting.
const NAMES_MAX: usize = 4_096;
/// The book's Compose example exports this variable, so it mustn't stop a node in the same shell.
const COMPOSE_TOKEN: &str = "PHALANX_TOKEN";

/// What to do about an unknown name, and what to tell the operator.
enum Verdict {
    /// The name has nothing to do with any setting.
    Ignore,
    Refuse(String),
    Warn(String),
}

pub(super) fn check(
    role: Role,
    consumer: Consumer,
    settings: &ResolvedSettings,
    leftovers: &Leftovers,
    diagnostics: &mut Diagnostics,
) {
    let in_json = java::json_names(&leftovers.unknown, diagnostics);
    let unknown = leftovers.unknown.iter().chain(&in_json);
    for name in related_names(unknown, role, diagnostics) {
        let UnknownName {
            name: written,
            source,
            ..
        } = name.unknown;
        let text = match source {
            SettingSource::Environment { variable } if variable == written => {
                "unknown variable".to_owned()
            }
            _ => format!("unknown key {written}"),
        };
        // Scripts and tests have `PHALANX_…` variables of their own.
        let is_private = !source.is_file() && written.starts_with("PHALANX");
        let (is_error, remedy) = match judge(&name, settings) {
            Verdict::Ignore if is_private => continue,
            Verdict::Ignore => (false, "Phalanx ignores it".to_owned()),
            Verdict::Refuse(remedy) => (true, remedy),
            Verdict::Warn(remedy) => (false, remedy),
        };
        if is_error || consumer == Consumer::Scenario {
            diagnostics.error(None, source, text, remedy);
        } else {
            diagnostics.warning(None, source, text, remedy);
        }
    }
    // A scenario protects nothing real, and would repeat the slow comparison for every restart.
    if consumer != Consumer::Scenario {
        check_metadata_keys(role, settings, &leftovers.metadata_keys, diagnostics);
    }
}

/// Refuses a protection that was indented below `metadata`, where it would be published instead of
/// enforced.
fn check_metadata_keys(
    role: Role,
    settings: &ResolvedSettings,
    keys: &[UnknownName],
    diagnostics: &mut Diagnostics,
) {
    for name in related_names(keys.iter(), role, diagnostics) {
        let remedy = match judge(&name, settings) {
            Verdict::Refuse(remedy) => remedy,
            // Publishing a token does harm even if the node has one already.
            Verdict::Warn(remedy) if name.intended_key().is_some_and(SettingKey::is_token) => {
                remedy
            }
            Verdict::Ignore | Verdict::Warn(_) => continue,
        };
        let text = format!(
            "{} looks like a setting that is indented too far (if it is metadata, use a list of \
             key=value)",
            name.unknown.name
        );
        diagnostics.error(None, &name.unknown.source, text, remedy);
    }
}

/// Returns the names that may concern Phalanx, or reports that there are too many.
fn related_names<'a>(
    unknown: impl Iterator<Item = &'a UnknownName>,
    role: Role,
    diagnostics: &mut Diagnostics,
) -> Vec<Name<'a>> {
    let names = unknown.map(|unknown| Name::new(unknown, role));
    let related = names.filter(|name| !name.is_unrelated());
    let mut names: Vec<_> = related.take(NAMES_MAX + 1).collect();
    let Some(excess) = names.get(NAMES_MAX) else {
        count_list_elements(&mut names);
        return names;
    };
    let text = format!("more than {NAMES_MAX} names are unknown");
    let remedy = "give Phalanx a configuration of its own";
    diagnostics.error(None, &excess.unknown.source, text, remedy);
    Vec::new()
}

fn count_list_elements(names: &mut [Name<'_>]) {
    let mut lens = BTreeMap::<String, usize>::new();
    for name in &*names {
        let value = name.unknown.value.expose();
        let len = list::split(ValueKind::Text, ListForm::Variable, value).count();
        *lens.entry(name.letters.clone()).or_default() += len;
    }
    for name in names {
        name.list_len = lens[&name.letters];
    }
}

fn judge(name: &Name<'_>, settings: &ResolvedSettings) -> Verdict {
    let UnknownName { value, source, .. } = name.unknown;
    let value = value.expose().trim();
    let intended = name.intended_key();
    let hint = intended.map(|key| format!("did you mean {}?", key.spelled_like(source)));
    let harmless = || hint.clone().map_or(Verdict::Ignore, Verdict::Warn);
    // YAML reads `{token:abc}` as a key without a value.
    let is_blank = value.is_empty() && !name.unknown.name.contains([':', '=']);
    let is_off = is_blank || (parse::boolean(value) == Some(false) && !name.is_negated());
    let is_switch = intended.is_some_and(SettingKey::is_tls_switch);
    let switch = settings.setting(&table::TLS_ENABLED);

    if name.section == Section::Security && value.is_empty() {
        Verdict::Refuse("set a value or remove it".to_owned())
    } else if intended.is_some_and(|key| is_satisfied(key, name, is_off, settings))
        || name.section == Section::Lookalike
        || name.unknown.name == COMPOSE_TOKEN
    {
        harmless()
    } else if intended.is_some_and(|key| is_protection(key, value))
        || (name.section == Section::Security && !is_switch)
    {
        let look_up = "remove it, or look up its name with `phalanx config env`";
        Verdict::Refuse(hint.unwrap_or_else(|| look_up.to_owned()))
    } else if name.section == Section::ClientSecurity {
        Verdict::Warn(format!(
            "it only applies to Zeebe clients; for TLS between nodes, set {}",
            table::TLS_ENABLED.key(name.role).spelled_like(source)
        ))
    } else if is_off || settings.get(&table::TLS_ENABLED) {
        harmless()
    } else if is_switch && switch.is_explicit() {
        Verdict::Refuse(format!(
            "it asks for TLS, but {} turns TLS off; set {} to true, or remove this setting",
            switch.source,
            switch.name(source)
        ))
    } else if is_switch {
        let switch = switch.name(source);
        Verdict::Refuse(format!("did you mean {switch}? Set that to true instead"))
    } else if !switch.is_explicit() && name.may_enable_tls() {
        Verdict::Refuse(hint.unwrap_or_else(|| {
            format!(
                "it might be meant to enable TLS; set {} to true or false (false lets anyone join)",
                switch.name(source)
            )
        }))
    } else {
        harmless()
    }
}

fn is_protection(key: &SettingKey, value: &str) -> bool {
    key.guards_access() || (key.is(&table::CONTACT_POINTS) && value.contains('@'))
}

/// Returns whether the node already has any protection that `name` would give it, if it were `key`.
fn is_satisfied(
    key: &SettingKey,
    name: &Name<'_>,
    is_off: bool,
    settings: &ResolvedSettings,
) -> bool {
    let value = name.unknown.value.expose().trim();
    let (spec, setting) = (key.spec, settings.setting(key.spec));
    let is_in_effect = |text| setting.has_value(text);
    // These two protect the node by being turned off.
    let is_strict_when_off = key.is(&table::UDP_ENABLED) || key.is(&table::SYSTEM_ROOTS);
    let is_weaker_than_default = (key.is(&table::SYSTEM_ROOTS) && is_in_effect("true"))
        || (key.is(&table::SSL_CLIENT_AUTH) && is_in_effect("none"))
        || (key.is(&table::DIAL_BACK) && is_in_effect("off"))
        || (key.is(&table::FILE_PERMISSIONS) && is_in_effect("ignore"));
    let asks_for_nothing =
        (is_off && !is_strict_when_off) || (key.is_default(value) && !is_weaker_than_default);
    // Repeating only some of the rules asks to admit fewer peers.
    let omits_rules = key.is_identity_rule() && name.list_len < setting.values.len();
    let is_repeated = is_in_effect(value)
        || (spec.is_list && list::split(spec.kind, ListForm::Variable, value).all(is_in_effect));
    // A token in a file can't be compared, and a certificate enables management TLS by itself.
    let is_set_otherwise = !setting.is_set()
        && ((key.is_token() && settings.restricts(key))
            || (key.is(&table::SSL_ENABLED) && admin_tls_trigger(settings).is_some()));
    asks_for_nothing || (is_repeated && !omits_rules) || is_set_otherwise
}
