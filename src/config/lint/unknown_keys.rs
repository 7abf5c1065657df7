//! Decides what to do about names that aren't in the schema.
//!
//! An unknown name is normally just a warning, since configurations written for Zeebe contain many
//! settings that Phalanx has no use for. Security-related names are errors instead. Nodes tend to
//! share their configuration, so a typo would disable the protection on all of them and the cluster
//! would still form.

use super::wording::suggestion;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::schema::{self, Group, SettingKey, SettingKeySpelling, SettingSpec, normalize, table};
use crate::source::origin::SettingSource;
use phalanx_gossip::member::Role;

// Names in these tables are normalized to lower case without separators.

/// Products whose settings may have been meant to enable TLS.
const PRODUCTS: [&str; 3] = ["zeebe", "camunda", "spring"];
/// Sections where any unknown key is an error.
const SECURITY_SECTIONS: [&str; 3] = [
    "zeebebrokernetworksecurity",
    "zeebegatewayclustersecurity",
    "managementserverssl",
];
/// Sections where any name containing "token" is assumed to mean one of our token settings.
const OWN_SECTIONS: [&str; 4] = [
    "zeebebrokercluster",
    "zeebebrokernetwork",
    "zeebegatewaycluster",
    "managementserver",
];
/// Zeebe's settings for TLS and authentication between its gateway and its clients.
const CLIENT_SECURITY_SECTIONS: [&str; 2] = ["zeebegatewaysecurity", "zeebebrokergatewaysecurity"];
/// Zeebe's client-facing listeners. Their `host` and `port` must not be mistaken for misplaced
/// Phalanx settings.
const CLIENT_NETWORK_SECTIONS: [&str; 2] = ["zeebegatewaynetwork", "zeebebrokergatewaynetwork"];
/// Spring settings that import more configuration, which could include the TLS switch.
const SPRING_SOURCES: [&str; 5] = [
    "springapplicationjson",
    "springconfigadditionallocation",
    "springconfigimport",
    "springconfiglocation",
    "springconfigname",
];
/// The words that make up section names, used to recognise a setting in the wrong section.
const SECTION_WORDS: [&str; 14] = [
    "broker",
    "camunda",
    "cluster",
    "gateway",
    "internalapi",
    "management",
    "membership",
    "network",
    "peeridentity",
    "security",
    "server",
    "ssl",
    "tls",
    "zeebe",
];
/// Words that happen to form "ssl" in names such as `processLimit` and `accessLog`.
const FALSE_SSL_WORDS: [&str; 4] = ["access", "address", "class", "process"];
/// The maximum edit distance that counts as a typo.
const TYPO_DISTANCE_MAX: usize = 2;

/// A key or variable that isn't in the schema. Its value isn't kept, as it may be a secret.
#[derive(Debug)]
pub(crate) struct UnknownName {
    name: String,
    normalized: String,
    source: SettingSource,
}

impl UnknownName {
    /// Returns `None` for a variable that has nothing to do with Phalanx, such as `HOME`.
    pub(crate) fn new(name: &str, source: &SettingSource) -> Option<Self> {
        let unknown = Self {
            name: name.to_owned(),
            normalized: normalize(name),
            source: source.clone(),
        };
        let is_relevant = source.is_file()
            || unknown.is_in(&PRODUCTS)
            || unknown.is_in(&["management"])
            || unknown.misspelled_key().is_some();
        is_relevant.then_some(unknown)
    }

    /// Adds an error or a warning for this name.
    pub(crate) fn report(&self, role: Role, is_switch_set: bool, diagnostics: &mut Diagnostics) {
        let intended = self.misplaced_key(role).or_else(|| self.misspelled_key());
        let hint = intended.map(|key| self.did_you_mean(key));
        let switch = table::TLS_ENABLED.key(self.named_role().unwrap_or(role));
        let (is_error, remedy) = if self.is_near_token() {
            let fallback = || self.did_you_mean(self.token_key(role));
            (true, hint.unwrap_or_else(fallback))
        } else if self.is_in_security_section() {
            let fallback = "remove it, or look up its name with `phalanx config env`";
            (true, hint.unwrap_or_else(|| fallback.to_owned()))
        } else if self.is_in(&CLIENT_SECURITY_SECTIONS) {
            let switch = suggestion(&self.source, switch);
            let remedy =
                format!("it only applies to Zeebe clients; for TLS between nodes, set {switch}");
            (false, remedy)
        } else if !is_switch_set && self.may_enable_tls(intended) {
            let switch = suggestion(&self.source, table::TLS_ENABLED.key(role));
            let remedy = format!("it might be meant to enable TLS; set {switch} to true or false");
            match hint {
                Some(hint) => (true, format!("{remedy}; {hint}")),
                None => (true, remedy),
            }
        } else {
            (
                false,
                hint.unwrap_or_else(|| "Phalanx ignores it".to_owned()),
            )
        };
        let text = match &self.source {
            SettingSource::Environment { variable } if *variable == self.name => {
                "unknown variable".to_owned()
            }
            _ => format!("unknown key {}", self.name),
        };
        let diagnostic = Diagnostic::new(None, &self.source, text, remedy);
        if is_error || diagnostics.denies_unknown {
            diagnostics.errors.push(diagnostic);
        } else {
            diagnostics.warnings.push(diagnostic);
        }
    }

    fn is_in(&self, sections: &[&str]) -> bool {
        let mut sections = sections.iter();
        sections.any(|section| self.normalized.starts_with(section))
    }

    /// Returns whether the name is in a security section, even a misspelled one.
    ///
    /// A misspelled TLS switch doesn't count, because it is harmless once the real switch is set.
    fn is_in_security_section(&self) -> bool {
        let is_inside = |key: &SettingKey| key.spec.group.guards_access() && !key.is_tls_switch();
        self.is_in(&SECURITY_SECTIONS) || self.misspelled_key().is_some_and(is_inside)
    }

    fn did_you_mean(&self, key: &SettingKey) -> String {
        format!("did you mean {}?", suggestion(&self.source, key))
    }

    /// Returns whether the name resembles `token` or `tokenFile`, as opposed to another service's
    /// token such as `zeebe.broker.data.backup.azure.sasToken`.
    fn is_near_token(&self) -> bool {
        let rest = strip_sections(&self.normalized);
        let is_close = |name| strsim::osa_distance(rest, name) <= TYPO_DISTANCE_MAX;
        let is_token = |key: &SettingKey| {
            key.is_join_token() || key.is(&table::ADMIN_TOKEN) || key.is(&table::ADMIN_TOKEN_FILE)
        };
        [
            "token",
            "tokenfile",
            "tokenpath",
            "jointoken",
            "jointokenfile",
        ]
        .into_iter()
        .any(is_close)
            || (self.is_in(&OWN_SECTIONS) && rest.contains("token"))
            || self.misspelled_key().is_some_and(is_token)
    }

    fn token_key(&self, role: Role) -> &'static SettingKey {
        let is_path = self.normalized.ends_with("file") || self.normalized.ends_with("path");
        let row: &SettingSpec = match (self.is_management(), is_path) {
            (false, false) => &table::TOKEN,
            (false, true) => &table::TOKEN_FILE,
            (true, false) => &table::ADMIN_TOKEN,
            (true, true) => &table::ADMIN_TOKEN_FILE,
        };
        row.key(self.named_role().unwrap_or(role))
    }

    fn is_management(&self) -> bool {
        self.is_in(&["management", "server"])
    }

    /// Returns whether the name might be an attempt to enable TLS. That is the case if it mentions
    /// TLS, could import the TLS switch or is a misspelling of the switch. Phalanx's own TLS
    /// settings count even without their `zeebe` prefix.
    fn may_enable_tls(&self, intended: Option<&SettingKey>) -> bool {
        let is_ours = intended.is_some_and(|key| key.spec.group == Group::Security);
        self.is_in(&SPRING_SOURCES)
            || self.misspelled_key().is_some_and(SettingKey::is_tls_switch)
            || ((self.is_in(&PRODUCTS) || is_ours) && self.mentions_tls())
    }

    fn mentions_tls(&self) -> bool {
        // Keep the separators so that letters from adjacent words can't form a match.
        let name = self.name.to_ascii_lowercase();
        let name = FALSE_SSL_WORDS
            .iter()
            .fold(name, |name, word| name.replace(word, "_"));
        self.normalized.contains("security") || name.contains("tls") || name.contains("ssl")
    }

    fn named_role(&self) -> Option<Role> {
        let mut roles = [Role::Broker, Role::Gateway].into_iter();
        roles.find(|role| self.normalized.contains(role.as_str()))
    }

    /// Returns the keys that the user could have meant. These belong either to the management
    /// server or to the role that the name mentions.
    fn candidate_keys(&self, role: Role) -> impl Iterator<Item = &'static SettingKey> {
        let section = (!self.is_management()).then(|| self.named_role().unwrap_or(role));
        schema::keys()
            .iter()
            .filter(move |key| key.section == section)
    }

    /// Returns the key this name would match if it were in the right section.
    fn misplaced_key(&self, role: Role) -> Option<&'static SettingKey> {
        if self.is_in(&CLIENT_NETWORK_SECTIONS) {
            return None;
        }
        let name = self
            .normalized
            .trim_end_matches(|c: char| c.is_ascii_digit());
        let is_match = |key: &&SettingKey| {
            let last_part = key.path.rsplit('.').next().unwrap_or_default();
            // On its own, `enabled` could be the switch for anything.
            if last_part == "enabled" && !self.mentions_tls() {
                return false;
            }
            let sections = name.strip_suffix(&normalize(last_part));
            sections.is_some_and(|sections| strip_sections(sections).is_empty())
        };
        // If several keys match, as with ports, prefer the one with a default since it is the most
        // commonly used.
        let rank = |key: &&SettingKey| {
            let distance = strsim::osa_distance(name, &normalize(&key.path));
            (key.default.is_empty(), distance)
        };
        self.candidate_keys(role).filter(is_match).min_by_key(rank)
    }

    /// Returns the key that differs from this name only by a typo or by the `zeebe` prefix.
    fn misspelled_key(&self) -> Option<&'static SettingKey> {
        let name = self.normalized.as_str();
        let distance = |known: &SettingKeySpelling| {
            let known_name = known.normalized.as_str();
            let distance = match known_name.len().abs_diff(name.len()) {
                _ if known_name.strip_prefix("zeebe") == Some(name) => 0,
                ..=TYPO_DISTANCE_MAX => strsim::osa_distance(name, known_name),
                _ => return None,
            };
            (distance <= TYPO_DISTANCE_MAX).then_some((distance, known.key))
        };
        let close = schema::names().iter().filter_map(distance);
        let (_, key) = close.min_by_key(|(distance, _)| *distance)?;
        Some(key)
    }
}

/// Strips all leading section words from a normalized name.
fn strip_sections(mut name: &str) -> &str {
    while let Some(rest) = SECTION_WORDS
        .iter()
        .find_map(|word| name.strip_prefix(word))
    {
        name = rest;
    }
    name
}
