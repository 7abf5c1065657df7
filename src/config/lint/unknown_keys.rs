//! Detects unknown keys, and suggests the intended ones.

use super::foreign_names::{self, SettingEquivalent};
use super::tls_typos;
use super::wording::{name_prefix, suggestion};
use crate::diagnostic::{Diagnostic, Diagnostics, UnreadTlsRequest};
use crate::schema::{self, SettingKey, normalize};
use crate::source::origin::SettingSource;
use crate::source::placeholder::EnvVars;
use crate::source::spring;
use crate::value::kind::ValueKind;
use phalanx_gossip::member::Role;

/// The sections in which each name must be known, without separators. Inner sections come first.
const STRICT_SECTIONS: [&str; 6] = [
    "zeebebrokernetworksecurity",
    "zeebebrokernetwork",
    "zeebebrokercluster",
    "zeebegatewayclustersecurity",
    "zeebegatewaycluster",
    "managementserver",
];
/// Camunda's section for TLS, without separators. Phalanx ignores most other names of Camunda.
const CAMUNDA_TLS: &str = "camundasecuritytransportlayersecurity";
/// Camunda's section for the network, without separators. An unknown name in it may be a security
/// setting of a newer version of Camunda.
const CAMUNDA_NETWORK: &str = "camundaclusternetwork";
/// Camunda's name for `zeebe.broker.network.commandApi`, without separators.
const CAMUNDA_COMMAND_API: &str = "camundaclusternetworkcommandapi";
/// The sections in which a name like that of a token is probably for Phalanx, without separators.
const RELATED_SECTIONS: [&str; 3] = ["zeebe", "camundacluster", "management"];
/// Parts of names in these sections that have tokens for other services.
const OTHER_SERVICES: [&str; 4] = ["backup", "exporter", "metricsexport", "zeebeclient"];
/// The maximum edit distance for a suggestion outside of the strict sections.
const EDIT_DISTANCE_MAX: usize = 2;

impl Diagnostics {
    /// Adds a problem or a warning for an unknown name, if it needs one.
    pub(crate) fn check_unknown_key(
        &mut self,
        name: &str,
        value: &str,
        source: &SettingSource,
        section: Role,
    ) {
        let mut word = normalize(name);
        if let Some(rest) = word.strip_prefix(CAMUNDA_TLS) {
            let rest = rest.strip_prefix("cluster").unwrap_or(rest);
            word = normalize(schema::security(section)) + rest;
        }
        // Kubernetes has set it for a service.
        if name.ends_with("_PORT") && value.contains("://") {
            return;
        }
        let owner = [Role::Broker, Role::Gateway].into_iter().find(|role| {
            let security = normalize(schema::security(*role));
            word.starts_with(&security)
        });
        let section_of_name = STRICT_SECTIONS
            .into_iter()
            .find(|checked| word.starts_with(checked));
        let is_tls_typo = || UnreadTlsRequest::detect(name, value, source, section).is_some();
        let Some(checked) = section_of_name.filter(|_| owner.is_some() || !is_tls_typo()) else {
            return self.check_stray_key(name, value, source, section);
        };
        let suffix = owner.and_then(|_| foreign_names::match_suffix(&tls_typos::split_words(name)));
        let remedy = match (owner, suffix) {
            // The nearest key in the same section may be the TLS switch, and `false` would turn
            // TLS off.
            _ if word.ends_with("udpenabled") => did_you_mean(source, name, udp_switch(checked)),
            (_, Some((SettingEquivalent::Advice(advice), _))) => advice.to_owned(),
            (Some(owner), Some((SettingEquivalent::Setting(setting), _))) => {
                did_you_mean(source, name, schema::security_key(owner, setting))
            }
            _ => did_you_mean(source, name, nearest(&word, checked)),
        };
        let text = if source.is_variable() {
            "unknown variable".to_owned()
        } else {
            format!("unknown key {name}")
        };
        let problem = Diagnostic::new(None, source, text, remedy);
        self.errors.push(problem);
    }

    /// Records a key of the other kind of node, if it guards access and differs from the default.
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
        let is_restriction = has_token || (other.guards_access() && has_value);
        let is_own = |key: &&SettingKey| key.section.is_some() && key.spec.name == own_name;
        let own = schema::keys_of(section).find(is_own);
        let Some(key) = own.filter(|_| is_restriction) else {
            return;
        };
        let name_prefix = name_prefix(source, name);
        let text =
            format!("{name_prefix}is for another kind of node, so this {section} ignores it");
        let remedy = format!("set {} too", suggestion(source, name, key));
        let warning = Diagnostic::new(None, source, text, remedy);
        self.other_access_control.insert(&key.path, warning);
    }

    /// Adds a problem or a warning for a key outside of the strict sections, if it would enable
    /// TLS, is a typo of a setting, looks like access control, or is in Camunda's section for the
    /// network.
    pub(crate) fn check_stray_key(
        &mut self,
        name: &str,
        value: &str,
        source: &SettingSource,
        section: Role,
    ) {
        let word = normalize(name);
        // Only the variable of this name is read, not an option of Java.
        let is_json = word == "springapplicationjson" && !name_prefix(source, name).is_empty();
        if is_json || word.starts_with("springconfig") {
            let is_source = is_json || spring::names_sources(&word);
            return self.check_spring_key(name, value, source, section, is_source);
        }
        let access_control = misplaced_access_control(&word, section);
        if let Some(typo) = UnreadTlsRequest::detect(name, value, source, section) {
            let is_always_reported = typo.is_for_phalanx;
            self.tls_requests.push(typo);
            if is_always_reported || access_control.is_none() {
                return;
            }
        }
        if word.starts_with(CAMUNDA_COMMAND_API) {
            let name = name_prefix(source, name);
            let text = format!("{name}belongs to Zeebe, and Phalanx ignores it");
            self.warnings.push(Diagnostic::new(None, source, text, ""));
        } else if let Some(key) = misspelled(&word).or(access_control) {
            let text = format!("{}is not read by Phalanx", name_prefix(source, name));
            let warning = Diagnostic::new(None, source, text, did_you_mean(source, name, key));
            self.warnings.push(warning);
        } else if word.starts_with(CAMUNDA_NETWORK) {
            let text = format!("{}is not read by Phalanx", name_prefix(source, name));
            let remedy = "remove it, or look up the right name with `phalanx config env`";
            self.warnings
                .push(Diagnostic::new(None, source, text, remedy));
        }
    }

    /// Reports a key that tells Spring how to load settings. If it names a source that is not read,
    /// the TLS switch may be in there, so the node starts only if the switch is set elsewhere.
    fn check_spring_key(
        &mut self,
        name: &str,
        value: &str,
        source: &SettingSource,
        section: Role,
        is_source: bool,
    ) {
        let name = name_prefix(source, name);
        if is_source && !spring::are_read(value, source, &self.files_read) {
            let text = format!(
                "{name}names settings that Phalanx does not read, and they may switch TLS on"
            );
            let switch = schema::security_key(section, "enabled");
            let remedy = format!("give the file to --config, or set {switch} to true or false");
            self.tls_requests.push(UnreadTlsRequest {
                diagnostic: Diagnostic::new(None, source, text, remedy),
                is_fatal: true,
                is_for_phalanx: true,
            });
        } else if !is_source && !value.is_empty() {
            let text = format!("{name}is a feature of Spring that Phalanx does not support");
            let remedy = "put all settings into the file of --config";
            let warning = Diagnostic::new(None, source, text, remedy);
            self.warnings.push(warning);
        }
    }
}

/// Adds warnings about settings in the options of Java, because only Java reads them.
pub(crate) fn check_java_options(
    variables: &EnvVars,
    section: Role,
    diagnostics: &mut Diagnostics,
) {
    let has_options = |name: &str| {
        let ends = ["_OPTS", "_OPTIONS", "_ARGS"];
        ends.iter().any(|end| name.ends_with(end))
    };
    for (variable, options) in variables.iter().filter(|(name, _)| has_options(name)) {
        for option in options.split_whitespace() {
            let option = option.trim_matches(['"', '\'']);
            let option = option
                .strip_prefix("-D")
                .or_else(|| option.strip_prefix("--"));
            if let Some((name, value)) = option.and_then(|option| option.split_once('=')) {
                let value = value.trim_matches(['"', '\'']);
                diagnostics.check_stray_key(
                    name,
                    value,
                    &SettingSource::environment(variable),
                    section,
                );
            }
        }
    }
}

fn did_you_mean(source: &SettingSource, name: &str, key: &SettingKey) -> String {
    format!("did you mean {}?", suggestion(source, name, key))
}

/// Returns the UDP switch for the kind of node to which a strict section belongs.
fn udp_switch(checked: &str) -> &'static SettingKey {
    let role = if checked.starts_with("zeebegateway") {
        Role::Gateway
    } else {
        Role::Broker
    };
    let switch = schema::keys_of(role).find(|key| key.is_udp_switch());
    switch.expect("each kind of node has the switch")
}

/// Returns the nearest key of a section. A key within edit distance 1 comes first, then one with
/// the same last part, preferably with a default, and then the most similar one.
fn nearest(word: &str, section: &str) -> &'static SettingKey {
    let distance = |name: &&schema::SettingKeySpelling| {
        let distance = strsim::osa_distance(word, &name.normalized);
        let suffix = name.key.path.rsplit('.').next().unwrap_or_default();
        let has_same_suffix = !name.key.spec.is_foreign && word.ends_with(&normalize(suffix));
        let is_match = [
            distance <= 1,
            has_same_suffix && !name.key.spec.default.is_empty(),
            has_same_suffix,
        ];
        let is_foreign = name.key.spec.is_foreign;
        (is_match.map(|is_match| !is_match), is_foreign, distance)
    };
    let nearest = schema::names()
        .iter()
        .filter(|name| name.normalized.starts_with(section))
        .min_by_key(distance);
    nearest.expect("every checked section has keys").key
}

/// Returns the key that guards access and that `word` names in a wrong section.
fn misplaced_access_control(word: &str, section: Role) -> Option<&'static SettingKey> {
    let is_nearby = RELATED_SECTIONS.iter().any(|start| word.starts_with(start));
    if !is_nearby || OTHER_SERVICES.iter().any(|part| word.contains(part)) {
        return None;
    }
    let word = word.trim_end_matches(|c: char| c.is_ascii_digit());
    let has_same_suffix = |key: &SettingKey| {
        let suffix = key.path.rsplit('.').next().unwrap_or_default();
        word.ends_with(&normalize(suffix))
    };
    let is_match = |key: &&SettingKey| {
        if key.is_identity_rule() {
            word.contains("peeridentity")
        } else {
            // Spring's names below `ssl`, such as `enabled`, are too common to be a hint.
            key.guards_access() && !key.spec.name.starts_with("ssl.") && has_same_suffix(key)
        }
    };
    let is_management = word.starts_with("management");
    schema::keys_of(section).filter(is_match).min_by_key(|key| {
        (
            !has_same_suffix(key),
            key.section.is_none() != is_management,
        )
    })
}

/// Returns the key that `word` probably means.
fn misspelled(word: &str) -> Option<&'static SettingKey> {
    let distance = |known: &str| match known.len().abs_diff(word.len()) {
        _ if known.strip_prefix("zeebe") == Some(word) => 0,
        ..=EDIT_DISTANCE_MAX => strsim::osa_distance(word, known),
        _ => usize::MAX,
    };
    let nearest = schema::names()
        .iter()
        .min_by_key(|name| distance(&name.normalized))?;
    (distance(&nearest.normalized) <= EDIT_DISTANCE_MAX).then_some(nearest.key)
}
