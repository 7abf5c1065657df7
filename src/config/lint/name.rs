//! Works out which setting an unknown name was meant to be.

use super::section::Section;
use crate::schema::{self, SettingKey, SettingSpec, table};
use crate::source::flatten::NAME_LEN_MAX;
use crate::source::reader::UnknownName;
use crate::spelling::normalize;
use crate::value::parse;
use phalanx_gossip::member::Role;

/// The words that make up section names, used to recognise a setting in the wrong section.
const SECTION_WORDS: &[&str] = &[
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
const SWITCH_WORDS: &[&str] = &[
    "enabled",
    "enable",
    "internal",
    "metadata",
    "mtls",
    "required",
    "require",
    "transportlayer",
    "use",
];
/// The maximum edit distance that counts as a typo.
const TYPO_DISTANCE_MAX: usize = 2;

/// An unknown name, prepared for comparing it with the schema.
pub(super) struct Name<'a> {
    pub(super) unknown: &'a UnknownName,
    pub(super) section: Section,
    /// The role that the name mentions, or else the node's own.
    pub(super) role: Role,
    /// The normalized name, without any list index.
    pub(super) letters: String,
    /// The number of list elements given under this name, with any index.
    pub(super) list_len: usize,
}

impl<'a> Name<'a> {
    pub(super) fn new(unknown: &'a UnknownName, own_role: Role) -> Self {
        let normalized = normalize(&unknown.name);
        let letters = normalized.trim_end_matches(|c: char| c.is_ascii_digit());
        // `phalanx.broker.…` is an obvious guess for `zeebe.broker.…`.
        let roots = ["broker", "cluster", "gateway", "network", "security"];
        let letters = match letters.strip_prefix("phalanx") {
            Some(rest) if rest.starts_with("management") => rest.to_owned(),
            Some(rest) if roots.iter().any(|root| rest.starts_with(root)) => format!("zeebe{rest}"),
            _ => letters.to_owned(),
        };
        Self {
            unknown,
            section: Section::of(&letters),
            role: named_role(&letters).unwrap_or(own_role),
            letters,
            list_len: 0,
        }
    }

    /// Returns whether this is a variable that has nothing to do with Phalanx, such as `HOME`.
    pub(super) fn is_unrelated(&self) -> bool {
        !self.is_in_file()
            && (self.section == Section::Unrelated || self.letters.starts_with("server"))
            && self.misspelled_key().is_none()
    }

    /// Returns the key that this name most likely stands for, trying exact matches in the wrong
    /// place first, then typos, and finally looser matches that only protections get.
    pub(super) fn intended_key(&self) -> Option<&'static SettingKey> {
        self.overindented_key()
            .or_else(|| self.nested_admin_token())
            .or_else(|| self.closest_key(Self::is_misplaced))
            .or_else(|| self.misspelled_key())
            .or_else(|| self.token_key())
            .or_else(|| self.closest_key(Self::resembles_protection))
            .or_else(|| self.tls_switch())
    }

    /// Returns whether the name might hide a request for TLS, without resembling the switch.
    pub(super) fn may_enable_tls(&self) -> bool {
        let written = self.unknown.name.to_ascii_lowercase();
        match self.section {
            _ if self.is_management() => false,
            Section::Import => true,
            Section::Login => {
                // A TLS switch may have been indented here by mistake, so only the section's own
                // "security" and the Content-Security-Policy header are exempt.
                let exempt = 1 + usize::from(self.letters.contains("contentsecuritypolicy"));
                mentions_tls(&written.replacen("security", "_", exempt))
            }
            // `tls.cert` counts, but another program's `database.ssl` doesn't.
            Section::Phalanx | Section::Unrelated => {
                let is_section = |part: &&str| strip_sections(&normalize(part)).is_empty();
                let sections = written.split('.').take_while(is_section).count();
                written.split('.').take(sections + 1).any(mentions_tls)
            }
            _ => mentions_tls(&written),
        }
    }

    pub(super) fn value(&self) -> &str {
        self.unknown.value.expose().trim()
    }

    /// Returns whether the value is blank, or turns off what the name refers to.
    pub(super) fn is_off(&self) -> bool {
        // YAML reads `{token:abc}` as a key without a value.
        let is_blank = self.value().is_empty() && !self.unknown.name.contains([':', '=']);
        // For a name like `disableTls`, `false` asks for a protection.
        let mut negations = ["disable", "insecure", "nossl", "notls"].into_iter();
        let is_negated = negations.any(|word| self.letters.contains(word));
        is_blank || (parse::boolean(self.value()) == Some(false) && !is_negated)
    }

    /// Finds a security setting whose whole section was indented under another one, as in
    /// `zeebe.broker.data.cluster.token`.
    fn overindented_key(&self) -> Option<&'static SettingKey> {
        if !self.is_in_file() {
            return None;
        }
        let root = format!("zeebe{}", self.role);
        let is_under_zeebe = self.letters.starts_with("zeebe");
        let mut keys = schema::keys_of(self.role).filter(|key| key.is_security_setting());
        keys.find(|key| {
            let path = normalize(&key.path);
            let below_root = path.strip_prefix(&root).filter(|_| is_under_zeebe);
            self.letters.ends_with(below_root.unwrap_or(&path))
        })
    }

    /// Finds the management port's token under a role's section, as in
    /// `ZEEBE_BROKER_MANAGEMENT_TOKEN`, which would otherwise be taken for the join token.
    fn nested_admin_token(&self) -> Option<&'static SettingKey> {
        let (sections, rest) = self.letters.split_once("management")?;
        let row: &SettingSpec = match strip_sections(rest) {
            "token" => &table::ADMIN_TOKEN,
            "tokenfile" => &table::ADMIN_TOKEN_FILE,
            _ => return None,
        };
        strip_sections(sections)
            .is_empty()
            .then(|| row.key(self.role))
    }

    /// Returns whether the name is `key`'s last part, preceded by nothing but section names.
    fn is_misplaced(&self, key: &SettingKey) -> bool {
        let last_part = normalize(key.path.rsplit('.').next().unwrap_or_default());
        let is_too_common = if key.is_identity_rule() {
            // Deployments define variables such as `ZEEBE_BROKER_IP` for their own use.
            !(self.is_in_file() || self.section.is_ours() || mentions_tls(&self.unknown.name))
        } else {
            is_switch(key) || (self.section == Section::OtherService && !key.is_security_setting())
        };
        let sections = self.letters.strip_suffix(&last_part);
        !is_too_common && sections.is_some_and(|it| strip_sections(it).is_empty())
    }

    /// Finds the key that differs only by a typo or by the `zeebe` prefix.
    fn misspelled_key(&self) -> Option<&'static SettingKey> {
        let name = self.letters.as_str();
        let close = schema::names().iter().filter(|known| {
            is_typo(name, &known.normalized) || known.normalized.strip_prefix("zeebe") == Some(name)
        });
        let closest = close.min_by_key(|known| edit_distance(name, &known.normalized))?;
        Some(closest.key)
    }

    /// Finds our token or token file, but not another service's such as `azure.sasToken`.
    fn token_key(&self) -> Option<&'static SettingKey> {
        let rest = strip_sections(&self.letters);
        let rest = rest.strip_prefix("join").unwrap_or(rest);
        let mut names = ["token", "tokenfile", "tokenpath"].into_iter();
        let is_token = names.any(|name| is_typo(rest, name))
            || (self.section.is_ours() && rest.contains("token"));
        let is_path = rest.ends_with("file") || rest.ends_with("path");
        let row: &SettingSpec = match (self.is_management(), is_path) {
            (false, false) => &table::TOKEN,
            (false, true) => &table::TOKEN_FILE,
            (true, false) => &table::ADMIN_TOKEN,
            (true, true) => &table::ADMIN_TOKEN_FILE,
        };
        is_token.then(|| row.key(self.role))
    }

    /// Returns whether the name resembles the protection `key`, although it is both misplaced and
    /// misspelled. The closer it stands to our settings, the less it needs to match.
    fn resembles_protection(&self, key: &SettingKey) -> bool {
        // `enabled` and `token` are too common to match loosely.
        if !key.guards_access() || is_switch(key) || key.is_token() {
            return false;
        }
        let (name, rest) = (self.letters.as_str(), strip_sections(&self.letters));
        let own_name = normalize(key.spec.name);
        let first_part = normalize(key.spec.name.split('.').next().unwrap_or_default());
        let stem = first_part.trim_end_matches("path");
        let is_unique_word = key.is_identity_rule() || key.is(&table::REVOKED_CERTIFICATES_PATH);
        let is_close = rest.starts_with(stem)
            || is_typo(rest, stem)
            || is_typo(rest, &own_name)
            || name.contains(&format!("security{stem}"));
        match self.section {
            section if name.contains(stem) && (section.is_ours() || is_unique_word) => true,
            Section::Phalanx | Section::Unrelated => is_close && self.is_in_file(),
            section if section.is_zeebe() => {
                is_close || (name.ends_with(&own_name) && !self.is_management())
            }
            _ => false,
        }
    }

    /// Finds the TLS switch, if the name can't be about anything else.
    fn tls_switch(&self) -> Option<&'static SettingKey> {
        let name = self.letters.as_str();
        let parent = name.strip_suffix("enabled");
        let is_nested = parent.is_some_and(|parent| {
            // This is Camunda's name since version 8.8.
            parent.contains("transportlayersecurity")
                || (self.section.is_zeebe() && named_role(name).is_some())
        });
        // Another program in the same file may well have a `server.useTls`.
        let is_guess = if self.is_management() {
            strip_sections(parent.unwrap_or(name)).is_empty()
        } else {
            strip_words(name, &[SECTION_WORDS, SWITCH_WORDS].concat()).is_empty()
        };
        let is_switch = parent.is_some_and(Section::is_node_root)
            || (mentions_tls(&self.unknown.name) && (is_nested || is_guess));
        let row: &SettingSpec = if self.is_management() {
            &table::SSL_ENABLED
        } else {
            &table::TLS_ENABLED
        };
        // Next to the real switch, a name like `ocspEnabled` is about some other protection.
        (is_switch && self.section != Section::Security).then(|| row.key(self.role))
    }

    /// Returns the best match among the management port's keys or the role's, whichever the name is
    /// about.
    fn closest_key(&self, is_match: fn(&Self, &SettingKey) -> bool) -> Option<&'static SettingKey> {
        let section = (!self.is_management()).then_some(self.role);
        let keys = schema::keys().iter().filter(|key| key.section == section);
        // If several keys match, as with ports, the one with a default is the most commonly used.
        keys.filter(|key| is_match(self, key)).min_by_key(|key| {
            let distance = edit_distance(&self.letters, &normalize(&key.path));
            (key.default.is_empty(), distance)
        })
    }

    fn is_in_file(&self) -> bool {
        self.unknown.source.is_file()
    }

    fn is_management(&self) -> bool {
        self.letters.starts_with("management") || self.letters.starts_with("server")
    }
}

fn is_switch(key: &SettingKey) -> bool {
    key.is_tls_switch() || key.is(&table::SSL_ENABLED)
}

fn named_role(name: &str) -> Option<Role> {
    let mut roles = [Role::Broker, Role::Gateway].into_iter();
    roles.find(|role| name.contains(role.as_str()))
}

/// Takes the name as written, so that letters from adjacent words can't form a match.
fn mentions_tls(name: &str) -> bool {
    let mut name = name.to_ascii_lowercase();
    // These words form "ssl" in names such as `processLimit` and `accessLog`.
    for word in ["access", "address", "class", "process"] {
        name = name.replace(word, "_");
    }
    name.contains("security") || name.contains("tls") || name.contains("ssl")
}

fn is_typo(a: &str, b: &str) -> bool {
    a.len().abs_diff(b.len()) <= TYPO_DISTANCE_MAX && edit_distance(a, b) <= TYPO_DISTANCE_MAX
}

/// Returns the edit distance between two normalized names. Keys share long prefixes, so skipping
/// them saves most of the work.
fn edit_distance(a: &str, b: &str) -> usize {
    let common = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    // Unlike keys, variables can be of any length.
    let [a, b] = [a, b].map(|name| &name[common..name.len().min(NAME_LEN_MAX)]);
    strsim::osa_distance(a, b)
}

fn strip_sections(name: &str) -> &str {
    strip_words(name, SECTION_WORDS)
}

/// Strips any number of leading `words` from a normalized name.
fn strip_words<'n>(mut name: &'n str, words: &[&str]) -> &'n str {
    while let Some(rest) = words.iter().find_map(|word| name.strip_prefix(word)) {
        name = rest;
    }
    name
}
