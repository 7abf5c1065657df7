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
use phalanx_gossip::member::Role;

/// The maximum number of unknown names, each of which is compared with every setting.
const NAMES_MAX: usize = 4_096;
/// The book's Compose example exports this variable, so it mustn't stop a node in the same shell.
const COMPOSE_TOKEN: &str = "PHALANX_TOKEN";

/// What an unknown name asks for, regardless of the node's other settings.
enum Request {
    /// A blank entry among the TLS settings, which may have lost its value or its children.
    BlankRule,
    /// TLS for Zeebe's clients, which is easily mistaken for TLS between nodes.
    ClientTls,
    Nothing,
    /// Something that mentions TLS, but doesn't resemble the switch.
    PossiblyTls,
    /// A token, an identity rule or anything else that guards access.
    Protection,
    /// TLS between nodes.
    Tls,
}

impl Request {
    fn of(name: &Name<'_>, intended: Option<&SettingKey>) -> Self {
        let has_token =
            |key: &SettingKey| key.is(&table::CONTACT_POINTS) && name.value().contains('@');
        match (name.section, intended) {
            (Section::Lookalike, _) => Self::Nothing,
            (Section::Security, _) if name.value().is_empty() => Self::BlankRule,
            _ if name.unknown.name == COMPOSE_TOKEN => Self::Nothing,
            (_, Some(key)) if key.guards_access() || has_token(key) => Self::Protection,
            (Section::ClientSecurity, _) => Self::ClientTls,
            (_, Some(key)) if key.is_tls_switch() => Self::Tls,
            (Section::Security, _) => Self::Protection,
            _ if name.may_enable_tls() => Self::PossiblyTls,
            _ => Self::Nothing,
        }
    }
}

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

/// Refuses a name if the node would lack what it asks for.
fn judge(name: &Name<'_>, settings: &ResolvedSettings) -> Verdict {
    let source = &name.unknown.source;
    let intended = name.intended_key();
    let hint = intended.map(|key| format!("did you mean {}?", key.spelled_like(source)));
    let is_unmet = !intended.is_some_and(|key| is_satisfied(key, name, settings));
    let lacks_tls = is_unmet && !name.is_off() && !settings.get(&table::TLS_ENABLED);
    let switch = settings.setting(&table::TLS_ENABLED);
    let switch_name = switch.name(source);

    match Request::of(name, intended) {
        Request::BlankRule => Verdict::Refuse("set a value or remove it".to_owned()),
        Request::Protection if is_unmet => {
            let look_up = "remove it, or look up its name with `phalanx config env`";
            Verdict::Refuse(hint.unwrap_or_else(|| look_up.to_owned()))
        }
        Request::ClientTls if is_unmet => Verdict::Warn(format!(
            "it only applies to Zeebe clients; for TLS between nodes, set {}",
            table::TLS_ENABLED.key(name.role).spelled_like(source)
        )),
        Request::Tls if lacks_tls => Verdict::Refuse(if switch.is_explicit() {
            format!(
                "it asks for TLS, but {} turns TLS off; set {switch_name} to true, or remove this \
                 setting",
                switch.source
            )
        } else {
            format!("did you mean {switch_name}? Set that to true instead")
        }),
        Request::PossiblyTls if lacks_tls && !switch.is_explicit() => {
            Verdict::Refuse(hint.unwrap_or_else(|| {
                format!(
                    "it might be meant to enable TLS; set {switch_name} to true or false (false \
                     lets anyone join)"
                )
            }))
        }
        _ => hint.map_or(Verdict::Ignore, Verdict::Warn),
    }
}

/// Returns whether the node already has any protection that `name` would give it, if it were `key`.
fn is_satisfied(key: &SettingKey, name: &Name<'_>, settings: &ResolvedSettings) -> bool {
    let value = name.value();
    let (spec, setting) = (key.spec, settings.setting(key.spec));
    let is_in_effect = |text| setting.has_value(text);
    // These two protect the node by being turned off.
    let is_strict_when_off = key.is(&table::UDP_ENABLED) || key.is(&table::SYSTEM_ROOTS);
    let is_weaker_than_default = (key.is(&table::SYSTEM_ROOTS) && is_in_effect("true"))
        || (key.is(&table::SSL_CLIENT_AUTH) && is_in_effect("none"))
        || (key.is(&table::DIAL_BACK) && is_in_effect("off"))
        || (key.is(&table::FILE_PERMISSIONS) && is_in_effect("ignore"));
    let asks_for_nothing = (name.is_off() && !is_strict_when_off)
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
