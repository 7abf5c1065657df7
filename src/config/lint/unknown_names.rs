//! Decides what to do about names that aren't in the schema.
//!
//! An unknown name is normally just a warning, since configurations written for Zeebe contain many
//! settings that Phalanx has no use for. [`objection`] has the rule for when it stops the node. A
//! name that spells a real setting, give or take a typo, is judged as that setting. Any other name
//! is judged by where it stands, and never by what its words might mean.

use std::collections::BTreeMap;

use super::name::{IntendedKey, Name};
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
use crate::value::mask::mask_tokens;
use phalanx_gossip::member::Role;

/// The maximum number of unknown names, each of which is compared with every setting.
const NAMES_MAX: usize = 4_096;
/// The book's Compose example exports this variable, so it mustn't stop a node in the same shell.
const COMPOSE_TOKEN: &str = "PHALANX_TOKEN";

/// Why an unknown name stops the node.
enum Objection {
    /// It is a blank entry among the TLS settings, which may have lost its value or its children.
    Blank,
    /// It could be a token, an identity rule or anything else that guards access.
    Protection,
    /// It could be a request for TLS between nodes.
    Tls,
}

/// Returns an objection if `name` could be a protection that the node lacks.
fn objection(
    name: &Name<'_>,
    intended: Option<IntendedKey>,
    settings: &ResolvedSettings,
) -> Option<Objection> {
    if name.section == Section::Lookalike || name.written == COMPOSE_TOKEN {
        return None;
    }
    if name.value.is_empty() {
        return (name.section == Section::Security).then_some(Objection::Blank);
    }
    let switch = settings.setting(&table::TLS_ENABLED);
    let lacks_tls = !settings.get(&table::TLS_ENABLED);

    // A misplaced or misspelled protection must agree with the real setting.
    if let Some(found @ IntendedKey { key, .. }) = intended {
        let has_token = key.is(&table::CONTACT_POINTS) && name.value.contains('@');
        let is_unmet = !is_satisfied(found, name, settings);
        if key.guards_access() || has_token {
            return is_unmet.then_some(Objection::Protection);
        }
        if key.is_tls_switch() && name.section != Section::ClientSecurity {
            return (is_unmet && lacks_tls).then_some(Objection::Tls);
        }
    }

    // Any other name that stands among the protections could be one of them. If it is a switch that
    // mentions TLS, we know which.
    let is_tls_switch = name.may_concern_tls() && name.switch().is_some();
    let could_protect = match name.section {
        Section::Security => !intended.is_some_and(|it| is_satisfied(it, name, settings)),
        Section::Guarded => {
            intended.is_none()
                && !is_tls_switch
                && !name.has_plain_value()
                && !repeats_setting(name, settings)
        }
        _ => false,
    };
    if could_protect {
        return Some(Objection::Protection);
    }

    // Elsewhere, a name that mentions TLS needs the operator to have chosen plaintext.
    let is_overruled = switch.is_explicit() && name.switch() != Some(true);
    (name.may_concern_tls() && lacks_tls && !is_overruled).then_some(Objection::Tls)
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
        let (written, source) = (name.written, &name.unknown.source);
        let text = match source {
            SettingSource::Environment { variable } if variable == written => {
                "unknown variable".to_owned()
            }
            _ if written.contains('@') => format!("unknown key {}", mask_tokens(written)),
            _ => format!("unknown key {written}"),
        };
        if let Some(objection) = objection(&name, name.intended(), settings) {
            diagnostics.error(None, source, text, remedy(&objection, &name, settings));
            continue;
        }
        let remedy = match suggestion(&name) {
            Some(suggestion) => suggestion,
            None if name.is_script_variable() => continue,
            None => "Phalanx ignores it".to_owned(),
        };
        if consumer == Consumer::Scenario {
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
        // Applications choose these keys freely, so `open` is no typo for `token`.
        let misplaced = name.misplaced();
        // Publishing a token does harm even if the node has one already.
        let is_token = misplaced.is_some_and(|it| it.key.is_token());
        let objection = match objection(&name, misplaced, settings) {
            Some(objection) => objection,
            None if is_token => Objection::Protection,
            None => continue,
        };
        let remedy = remedy(&objection, &name, settings);
        let text = format!(
            "{} looks like a setting that is indented too far (if it is metadata, use a list of \
             key=value)",
            name.written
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
    let related =
        names.filter(|name| !name.is_unrelated_variable() || intended_key(name).is_some());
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
        let len = list::split(ValueKind::Text, ListForm::Variable, name.value).count();
        *lens.entry(name.letters.clone()).or_default() += len;
    }
    for name in names {
        name.list_len = lens[&name.letters];
    }
}

fn remedy(objection: &Objection, name: &Name<'_>, settings: &ResolvedSettings) -> String {
    let switch = settings.setting(&table::TLS_ENABLED);
    let switch_name = switch.name(&name.unknown.source);
    match objection {
        Objection::Blank => "set a value or remove it".to_owned(),
        Objection::Protection => match intended_key(name) {
            Some(key) => did_you_mean(key, name),
            None => "it might be meant as a security setting; remove it, or look up its name with \
                     `phalanx config env`"
                .to_owned(),
        },
        Objection::Tls if switch.is_explicit() => format!(
            "it may ask for TLS, but {} turns TLS off; set {switch_name} to true, or remove this \
             setting",
            switch.source
        ),
        Objection::Tls => match intended_key(name) {
            Some(key) if key.is_tls_switch() => {
                format!("did you mean {switch_name}? Set that to true instead")
            }
            Some(key) => did_you_mean(key, name),
            None if name.switch() == Some(true) => format!(
                "it might be meant to enable TLS; set {switch_name} to true, or remove this setting"
            ),
            None => format!(
                "it might be meant to enable TLS; set {switch_name} to true or false (false lets \
                 anyone join)"
            ),
        },
    }
}

/// Returns the advice for a name that doesn't stop the node, if there is any.
fn suggestion(name: &Name<'_>) -> Option<String> {
    if name.section == Section::ClientSecurity {
        let switch = table::TLS_ENABLED.key(name.role);
        return Some(format!(
            "it only applies to Zeebe clients; for TLS between nodes, set {}",
            switch.spelled_like(&name.unknown.source)
        ));
    }
    intended_key(name).map(|key| did_you_mean(key, name))
}

fn intended_key(name: &Name<'_>) -> Option<&'static SettingKey> {
    name.intended().map(|it| it.key)
}

fn did_you_mean(key: &SettingKey, name: &Name<'_>) -> String {
    format!("did you mean {}?", key.spelled_like(&name.unknown.source))
}

/// Returns whether the name holds a text that the node already uses, as a helper variable does.
fn repeats_setting(name: &Name<'_>, settings: &ResolvedSettings) -> bool {
    let mut settings = name.keys().map(|key| settings.setting(key.spec));
    name.switch().is_none() && settings.any(|it| it.is_explicit() && it.has_value(name.value))
}

/// Returns whether the node already has any protection that `name` would give it in its right
/// place.
fn is_satisfied(found: IntendedKey, name: &Name<'_>, settings: &ResolvedSettings) -> bool {
    if found.is_qualified && name.switch().is_some() {
        return false;
    }
    let (key, value) = (found.key, name.value);
    let (spec, setting) = (key.spec, settings.setting(key.spec));
    let is_in_effect = |text| setting.has_value(text);
    // These two protect the node by being turned off.
    let is_strict_when_off = key.is(&table::UDP_ENABLED) || key.is(&table::SYSTEM_ROOTS);
    let is_weaker_than_default = (key.is(&table::SYSTEM_ROOTS) && is_in_effect("true"))
        || (key.is(&table::SSL_CLIENT_AUTH) && is_in_effect("none"))
        || (key.is(&table::DIAL_BACK) && is_in_effect("off"))
        || (key.is(&table::FILE_PERMISSIONS) && is_in_effect("ignore"));
    let asks_for_nothing = (name.switch() == Some(false) && !is_strict_when_off)
        || (key.is_default(value) && !is_weaker_than_default);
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
