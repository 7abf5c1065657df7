//! Decides what to do about names that aren't in the schema.
//!
//! An unknown name is normally just a warning, since configurations written for Zeebe contain many
//! settings that Phalanx has no use for. Security-related names are errors instead. Nodes tend to
//! share their configuration, so a typo would disable the protection on all of them and the cluster
//! would still form.

use super::wording::suggestion;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::schema::{self, Group, SettingKey, SettingKeySpelling, SettingSpec, normalize, table};
use crate::settings::ResolvedSettings;
use crate::source::origin::SettingSource;
use crate::source::{flatten, yaml};
use crate::value::parse;
use phalanx_gossip::member::Role;

// Names in these tables are normalized to lower case without separators.

/// Products whose settings may have been meant to enable TLS.
const PRODUCTS: [&str; 3] = ["zeebe", "camunda", "spring"];
/// Prefixes that people guess from the product's name, each with Zeebe's equivalent.
const GUESSED_PREFIXES: [(&str, &str); 6] = [
    ("phalanxbroker", "zeebebroker"),
    ("phalanxcluster", "zeebecluster"),
    ("phalanxgateway", "zeebegateway"),
    ("phalanxmanagement", "management"),
    ("phalanxnetwork", "zeebenetwork"),
    ("phalanxsecurity", "zeebesecurity"),
];
/// The prefix of the variables that tell commands how to reach a management port.
const CLIENT_PREFIX: &str = "phalanxadmin";
/// The book's Compose example exports this variable, so it mustn't stop a node in the same shell.
const COMPOSE_TOKEN: &str = "PHALANX_TOKEN";
/// The roots of all the settings that Phalanx reads.
const OWN_ROOTS: [&str; 3] = ["zeebebroker", "zeebegateway", "management"];
/// Words that can only refer to one of our protections, wherever they appear.
const OWN_WORDS: [&str; 2] = ["peeridentity", "revokedcertificates"];
/// Spring settings that resemble those for the management port's TLS. They configure Zeebe's REST
/// API and the actuator's login.
const SPRING_LOOKALIKES: [&str; 2] = ["serverssl", "managementsecurityenabled"];
/// Sections that configure connections to other services, which have their own protections.
const FOREIGN_SECTIONS: [&str; 2] = ["zeebebrokerexporters", "zeebeclient"];
/// Sections where any unknown key is an error.
const SECURITY_SECTIONS: [&str; 3] = [
    "zeebebrokernetworksecurity",
    "zeebegatewayclustersecurity",
    "managementserverssl",
];
/// Sections where a name that mentions a token or another protection is assumed to mean ours.
const OWN_SECTIONS: [&str; 4] = [
    "zeebebrokercluster",
    "zeebebrokernetwork",
    "zeebegatewaycluster",
    "managementserver",
];
/// Zeebe's settings for TLS and authentication between its gateway and its clients.
const CLIENT_SECURITY_SECTIONS: [&str; 2] = ["zeebegatewaysecurity", "zeebebrokergatewaysecurity"];
/// Sections where "security" refers to user logins and permissions rather than TLS.
const LOGIN_SECTIONS: [&str; 9] = [
    "camundasecurityauthentication",
    "camundasecurityauthorizations",
    "camundasecuritycsrf",
    "camundasecurityhttpheaders",
    "camundasecurityidvalidationpattern",
    "camundasecurityinitialization",
    "camundasecuritymultitenancy",
    "camundasecuritysaas",
    "springsecurityoauth2",
];
/// Zeebe's client-facing listeners. Their `host` and `port` must not be mistaken for misplaced
/// Phalanx settings.
const CLIENT_NETWORK_SECTIONS: [&str; 2] = ["zeebegatewaynetwork", "zeebebrokergatewaynetwork"];
/// The Spring setting whose value is more configuration.
const SPRING_JSON: &str = "springapplicationjson";
/// How many times it may be set, in the file, variables and Java options together.
const SPRING_JSON_MAX: usize = 4;
/// Spring settings that import more configuration, which could include the TLS switch.
const SPRING_SOURCES: [&str; 5] = [
    SPRING_JSON,
    "springconfigadditionallocation",
    "springconfigimport",
    "springconfiglocation",
    "springconfigname",
];
/// The words that make up section names, used to recognise a setting in the wrong section.
const SECTION_WORDS: [&str; 15] = [
    "broker",
    "camunda",
    "cluster",
    "gateway",
    "internalapi",
    "management",
    "membership",
    "network",
    "peeridentity",
    "phalanx",
    "security",
    "server",
    "ssl",
    "tls",
    "zeebe",
];
/// The words that, together with section words, make up a guess at the TLS switch's name.
const SWITCH_WORDS: [&str; 8] = [
    "enabled",
    "enable",
    "internal",
    "mtls",
    "required",
    "require",
    "transportlayer",
    "use",
];
/// Words that happen to form "ssl" in names such as `processLimit` and `accessLog`.
const FALSE_SSL_WORDS: [&str; 4] = ["access", "address", "class", "process"];
/// The maximum edit distance that counts as a typo.
const TYPO_DISTANCE_MAX: usize = 2;

/// The maximum number of unknown names, each of which is compared with every setting.
const UNKNOWN_NAMES_MAX: usize = 4_096;

impl Diagnostics {
    /// Records a name that Phalanx doesn't read, along with any names in Spring's inline JSON.
    pub(crate) fn note_unknown(&mut self, name: &str, value: &str, source: &SettingSource) {
        self.push_unknown(UnknownName::new(name, value, source));
        if normalize(name) != SPRING_JSON || !value.trim_start().starts_with('{') {
            return;
        }
        // Spring reads just one, and parsing thousands would take long.
        self.spring_json_count += 1;
        let tree = (self.spring_json_count <= SPRING_JSON_MAX).then(|| yaml::parse(value).ok());
        let tree = tree.flatten();
        let Some(leaves) = tree.as_ref().and_then(|tree| flatten::leaves(tree).ok()) else {
            let text = "contains invalid or repeated JSON, which could hide security settings";
            let error = Diagnostic::new(None, source, text, "remove it, since Phalanx ignores it");
            return self.errors.push(error);
        };
        for leaf in leaves {
            self.push_unknown(UnknownName::new(&leaf.path, leaf.text, source));
        }
    }

    /// Records a key in a `metadata` mapping, since it may be a protection that was indented too far.
    pub(crate) fn note_metadata_key(&mut self, path: &str, value: &str, source: &SettingSource) {
        // A scenario protects nothing real, and would repeat the slow comparison for every restart.
        if self.is_scenario {
            return;
        }
        let name = UnknownName::new(path, value, source);
        self.push_unknown(name.map(|name| UnknownName {
            is_metadata: true,
            ..name
        }));
    }

    fn push_unknown(&mut self, name: Option<UnknownName>) {
        if self.unknown.len() <= UNKNOWN_NAMES_MAX {
            self.unknown.extend(name);
        }
    }

    /// Adds an error or a warning for each unknown name.
    pub(crate) fn report_unknown(&mut self, role: Role, settings: &ResolvedSettings) {
        let unknown = std::mem::take(&mut self.unknown);
        if let Some(UnknownName { source, .. }) = unknown.get(UNKNOWN_NAMES_MAX) {
            let text = format!("more than {UNKNOWN_NAMES_MAX} names are unknown");
            let remedy = "give Phalanx a configuration of its own";
            return self
                .errors
                .push(Diagnostic::new(None, source, text, remedy));
        }
        for name in unknown {
            name.report(role, settings, self);
        }
    }
}

/// A key or variable that isn't in the schema. Its value isn't kept, as it may be a secret.
#[derive(Debug)]
pub(crate) struct UnknownName {
    name: String,
    normalized: String,
    /// The key that this name is a misspelling of.
    misspelled: Option<&'static SettingKey>,
    source: SettingSource,
    /// Whether the value would carry a join token if it were a contact point.
    has_token: bool,
    /// Whether the value would leave a switch off.
    is_false: bool,
    /// Whether this is a metadata key, which is only reported if it resembles a protection.
    is_metadata: bool,
}

impl UnknownName {
    /// Returns `None` for a variable that has nothing to do with Phalanx, such as `HOME`.
    fn new(name: &str, value: &str, source: &SettingSource) -> Option<Self> {
        let mut normalized = normalize(name);
        // Drop any list index.
        normalized.truncate(
            normalized
                .trim_end_matches(|c: char| c.is_ascii_digit())
                .len(),
        );
        for (guessed, actual) in GUESSED_PREFIXES {
            if normalized.starts_with(guessed) {
                normalized.replace_range(..guessed.len(), actual);
            }
        }
        let unknown = Self {
            name: name.to_owned(),
            misspelled: misspelled_key(&normalized),
            normalized,
            source: source.clone(),
            has_token: value.contains('@'),
            is_false: value.trim().is_empty() || parse::boolean(value.trim()) == Some(false),
            is_metadata: false,
        };
        let is_relevant = source.is_file()
            || unknown.is_in(&PRODUCTS)
            || unknown.is_in(&["management"])
            || (unknown.is_in(&["phalanx"]) && !unknown.is_in(&[CLIENT_PREFIX]))
            || unknown.misspelled.is_some();
        is_relevant.then_some(unknown)
    }

    /// Adds an error or a warning for this name.
    fn report(&self, role: Role, settings: &ResolvedSettings, diagnostics: &mut Diagnostics) {
        let intended = self
            .nested_key(role)
            .or_else(|| self.misplaced_key(role))
            .or(self.misspelled)
            .or_else(|| self.resembled_guard(role));
        let hint = intended.map(|key| self.did_you_mean(key));
        let switch = table::TLS_ENABLED.key(self.named_role().unwrap_or(role));
        let own_switch = settings.setting(&table::TLS_ENABLED);
        let (is_error, remedy) = if self.is_near_token() {
            let fallback = || self.did_you_mean(self.token_key(role));
            (self.name != COMPOSE_TOKEN, hint.unwrap_or_else(fallback))
        } else if self.is_in_security_section()
            || intended.is_some_and(|key| self.loses_protection(key))
        {
            let fallback = "remove it, or look up its name with `phalanx config env`";
            (true, hint.unwrap_or_else(|| fallback.to_owned()))
        } else if self.is_in(&CLIENT_SECURITY_SECTIONS) {
            let switch = suggestion(&self.source, switch);
            let remedy =
                format!("it only applies to Zeebe clients; for TLS between nodes, set {switch}");
            (false, remedy)
        } else if !settings.get(&table::TLS_ENABLED) && self.asks_for_tls(intended) {
            let switch = own_switch.name(&self.source);
            let remedy = match hint {
                _ if own_switch.is_explicit() => format!(
                    "it asks for TLS, but {} turns TLS off; set {switch} to true, or remove this \
                     setting",
                    own_switch.source
                ),
                Some(hint) => format!("{hint} Set that to true instead"),
                None => format!("it asks for TLS; set {switch} to true instead"),
            };
            (true, remedy)
        } else if !own_switch.is_explicit() && self.may_enable_tls(intended) {
            let switch = suggestion(&self.source, table::TLS_ENABLED.key(role));
            let remedy = match hint {
                Some(hint) if intended.is_some_and(SettingKey::is_tls_switch) => {
                    format!("{hint} Set it to true or false (false lets anyone join)")
                }
                Some(hint) => hint,
                None => format!(
                    "it might be meant to enable TLS; set {switch} to true or false (false lets \
                     anyone join)"
                ),
            };
            (true, remedy)
        } else {
            (
                false,
                hint.unwrap_or_else(|| "Phalanx ignores it".to_owned()),
            )
        };
        // Scripts and tests have `PHALANX_…` variables of their own.
        let is_unrelated = !self.source.is_file() && self.is_in(&["phalanx"]) && intended.is_none();
        if (self.is_metadata || is_unrelated) && !is_error {
            return;
        }
        let text = match &self.source {
            _ if self.is_metadata => format!(
                "{} looks like a setting that is indented too far (if it is metadata, use a list \
                 of key=value)",
                self.name
            ),
            SettingSource::Environment { variable } if *variable == self.name => {
                "unknown variable".to_owned()
            }
            _ => format!("unknown key {}", self.name),
        };
        let diagnostic = Diagnostic::new(None, &self.source, text, remedy);
        if is_error || diagnostics.is_scenario {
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
    /// A misspelled TLS switch doesn't count, because it is harmless if the real switch agrees.
    fn is_in_security_section(&self) -> bool {
        if schema::find_key(&self.name).is_some_and(SettingKey::is_tls_switch) {
            return false;
        }
        let is_inside = |key: &SettingKey| key.spec.group.guards_access() && !key.is_tls_switch();
        self.is_in(&SECURITY_SECTIONS) || self.misspelled.is_some_and(is_inside)
    }

    /// Returns whether ignoring this name would remove a protection, given the key it stands for.
    fn loses_protection(&self, intended: &SettingKey) -> bool {
        (intended.guards_access() && !self.is_in(&SPRING_LOOKALIKES))
            || (intended.is(&table::CONTACT_POINTS) && self.has_token)
    }

    fn did_you_mean(&self, key: &SettingKey) -> String {
        format!("did you mean {}?", suggestion(&self.source, key))
    }

    /// Returns whether the name resembles `token` or `tokenFile`, as opposed to another service's
    /// token such as `zeebe.broker.data.backup.azure.sasToken`.
    fn is_near_token(&self) -> bool {
        let rest = strip_sections(&self.normalized);
        let is_close = |name| is_typo(rest, name);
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
            || self.misspelled.is_some_and(is_token)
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
    /// TLS, could import the TLS switch or resembles the switch. Another program's section in the
    /// same file doesn't count.
    fn may_enable_tls(&self, intended: Option<&SettingKey>) -> bool {
        if self.is_in(&LOGIN_SECTIONS) {
            // A TLS switch may have been indented under a login section by mistake, so only the
            // section's own "security" and the Content-Security-Policy header are exempt.
            let exempt = 1 + usize::from(self.normalized.contains("contentsecuritypolicy"));
            let name = self.name.to_ascii_lowercase();
            return mentions_tls(&name.replacen("security", "_", exempt));
        }
        let is_ours = intended.is_some_and(|key| key.spec.group == Group::Security);
        self.is_in(&SPRING_SOURCES)
            || intended.is_some_and(SettingKey::is_tls_switch)
            || ((self.is_in(&PRODUCTS) || is_ours) && mentions_tls(&self.name))
            || (!self.is_management() && self.leading_parts().any(mentions_tls))
    }

    /// Returns whether this can only be an attempt to enable TLS between nodes, unlike a name that
    /// merely mentions TLS.
    fn asks_for_tls(&self, intended: Option<&SettingKey>) -> bool {
        let name = self.normalized.as_str();
        let words = [&SECTION_WORDS[..], &SWITCH_WORDS, &["metadata"]].concat();
        let is_guess = mentions_tls(&self.name) && strip_words(name, &words).is_empty();
        // Camunda's name since version 8.8, however it is indented.
        let is_newer_name = name.contains("transportlayersecurity") && name.ends_with("enabled");
        let is_nested = self.is_in(&["zeebe"])
            && !self.is_in(&FOREIGN_SECTIONS)
            && name.ends_with("enabled")
            && mentions_tls(&self.name);
        let is_switch = is_nested
            || is_guess
            || is_newer_name
            || intended.is_some_and(SettingKey::is_tls_switch);
        is_switch && !self.is_false && !self.is_management()
    }

    /// Returns the parts of a dotted name, up to and including the first that isn't a section word.
    fn leading_parts(&self) -> impl Iterator<Item = &str> {
        let parts = self.name.split('.');
        let is_section = |part: &&str| strip_sections(&normalize(part)).is_empty();
        let sections = parts.clone().take_while(is_section).count();
        parts.take(sections + 1)
    }

    /// Returns whether the name configures the node itself, or is a file key that names no product.
    fn is_meant_for_us(&self) -> bool {
        (self.is_in(&["zeebe", "management"]) && !self.is_in(&FOREIGN_SECTIONS))
            || (self.source.is_file() && !self.is_in(&PRODUCTS))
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

    /// Returns the security setting that this file key would be, had its section not been indented
    /// under another one, as in `zeebe.broker.data.cluster.token`.
    fn nested_key(&self, role: Role) -> Option<&'static SettingKey> {
        if !self.source.is_file() {
            return None;
        }
        let role = self.named_role().unwrap_or(role);
        let root = format!("zeebe{role}");
        let mut keys = schema::keys_of(role).filter(|key| key.is_security_setting());
        keys.find(|key| {
            let path = normalize(&key.path);
            let below_root = path.strip_prefix(&root).filter(|_| self.is_in(&["zeebe"]));
            self.normalized.ends_with(below_root.unwrap_or(&path))
        })
    }

    /// Returns the key this name would match if it were in the right section.
    fn misplaced_key(&self, role: Role) -> Option<&'static SettingKey> {
        let name = self.normalized.as_str();
        let is_match = |key: &&SettingKey| self.is_misplaced(key);
        // If several keys match, as with ports, prefer the one with a default since it is the most
        // commonly used.
        let rank = |key: &&SettingKey| {
            let distance = edit_distance(name, &normalize(&key.path));
            (key.default.is_empty(), distance)
        };
        self.candidate_keys(role).filter(is_match).min_by_key(rank)
    }

    fn is_misplaced(&self, key: &SettingKey) -> bool {
        if self.is_in(&CLIENT_NETWORK_SECTIONS) && !key.is_security_setting() {
            return false;
        }
        let name = self.normalized.as_str();
        let last_part = normalize(key.path.rsplit('.').next().unwrap_or_default());
        let sections = name.strip_suffix(&last_part);
        if key.is_tls_switch() || key.is(&table::SSL_ENABLED) {
            // On its own, `enabled` could be the switch for anything, while `tls: true` is clear
            // even without it.
            let sections = sections.unwrap_or(name);
            let is_in_parent = sections != name && OWN_SECTIONS.contains(&sections);
            return is_in_parent
                || (mentions_tls(&self.name) && strip_sections(sections).is_empty());
        }
        // Deployments define variables such as `ZEEBE_BROKER_IP` for their own use.
        let has_context =
            self.source.is_file() || self.is_in(&OWN_SECTIONS) || mentions_tls(&self.name);
        (has_context || !key.is_identity_rule())
            && sections.is_some_and(|sections| strip_sections(sections).is_empty())
    }

    /// Returns the protection that this name resembles, even if it is misplaced and misspelled.
    fn resembled_guard(&self, role: Role) -> Option<&'static SettingKey> {
        let name = self.normalized.as_str();
        let rest = strip_sections(name);
        let is_match = |key: &&SettingKey| {
            let first_part = normalize(key.spec.name.split('.').next().unwrap_or_default());
            let stem = first_part.trim_end_matches("path");
            let is_close = rest.starts_with(stem)
                || is_typo(rest, stem)
                || is_typo(rest, &normalize(key.spec.name))
                || name.contains(&format!("security{stem}"))
                || (self.is_in(&["zeebe"]) && name.ends_with(&normalize(key.spec.name)));
            let is_unambiguous = self.is_in(&OWN_SECTIONS) || OWN_WORDS.contains(&stem);
            (is_close && self.is_meant_for_us()) || (is_unambiguous && name.contains(stem))
        };
        // `enabled` and `token` are too common to match loosely, and have their own rules.
        self.candidate_keys(role)
            .filter(|key| key.guards_access() && !key.is(&table::SSL_ENABLED) && !is_token(key))
            .filter(is_match)
            .min_by_key(|key| edit_distance(name, &normalize(&key.path)))
    }
}

/// Returns whether a path is in the broker's, the gateway's or the management port's section.
pub(crate) fn is_under_own_root(path: &str) -> bool {
    let path = normalize(path);
    OWN_ROOTS.iter().any(|root| path.starts_with(root))
}

/// Returns the key that differs from a normalized name only by a typo or by the `zeebe` prefix.
fn misspelled_key(name: &str) -> Option<&'static SettingKey> {
    let distance = |known: &SettingKeySpelling| {
        let known_name = known.normalized.as_str();
        let distance = match known_name.len().abs_diff(name.len()) {
            _ if known_name.strip_prefix("zeebe") == Some(name) => 0,
            ..=TYPO_DISTANCE_MAX => edit_distance(name, known_name),
            _ => return None,
        };
        (distance <= TYPO_DISTANCE_MAX).then_some((distance, known.key))
    };
    let close = schema::names().iter().filter_map(distance);
    let (_, key) = close.min_by_key(|(distance, _)| *distance)?;
    Some(key)
}

/// Returns the edit distance between two normalized names. Keys share long prefixes, so skipping
/// them saves most of the work.
fn edit_distance(a: &str, b: &str) -> usize {
    let common = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    // Unlike keys, variables can be of any length.
    let [a, b] = [a, b].map(|name| &name[common..name.len().min(flatten::NAME_LEN_MAX)]);
    strsim::osa_distance(a, b)
}

fn is_typo(a: &str, b: &str) -> bool {
    a.len().abs_diff(b.len()) <= TYPO_DISTANCE_MAX && edit_distance(a, b) <= TYPO_DISTANCE_MAX
}

fn is_token(key: &SettingKey) -> bool {
    key.is_join_token() || key.is(&table::ADMIN_TOKEN) || key.is(&table::ADMIN_TOKEN_FILE)
}

fn mentions_tls(name: &str) -> bool {
    // Keep the separators so that letters from adjacent words can't form a match.
    let name = FALSE_SSL_WORDS
        .iter()
        .fold(name.to_ascii_lowercase(), |name, word| {
            name.replace(word, "_")
        });
    ["security", "tls", "ssl"]
        .iter()
        .any(|word| name.contains(word))
}

/// Strips all leading section words from a normalized name.
fn strip_sections(name: &str) -> &str {
    strip_words(name, &SECTION_WORDS)
}

fn strip_words<'n>(mut name: &'n str, words: &[&str]) -> &'n str {
    while let Some(rest) = words.iter().find_map(|word| name.strip_prefix(word)) {
        name = rest;
    }
    name
}
