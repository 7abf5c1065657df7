//! Reads an unknown name as written: where it stands, and which setting it spells.

use super::section::Section;
use super::typo;
use crate::schema::{self, SettingKey, table};
use crate::source::reader::UnknownName;
use crate::spelling::normalize;
use crate::value::contact_point::ContactUrl;
use crate::value::parse;
use phalanx_gossip::member::Role;
use phalanx_protocol::contact_point::parse_host;

/// The words that make up section names.
const SECTION_WORDS: &[&str] = &[
    "broker",
    "camunda",
    "cluster",
    "gateway",
    "internalapi",
    "join",
    "management",
    "membership",
    "metadata",
    "network",
    "phalanx",
    "security",
    "server",
    "ssl",
    "tls",
    "transportlayer",
    "zeebe",
];
/// The end of Camunda's name for the TLS switch.
const CAMUNDA_SWITCH: &str = "transportlayersecurityclusterenabled";
/// The length of the shortest valid token.
const TOKEN_LEN_MIN: usize = 8;

/// An unknown name, prepared for comparing it with the schema.
pub(super) struct Name<'a> {
    pub(super) unknown: &'a UnknownName,
    /// The name without any value that YAML took for part of it, as in `{token:abc}`.
    pub(super) written: &'a str,
    pub(super) section: Section,
    /// The role that the name mentions, or else the node's own.
    pub(super) role: Role,
    /// The normalized name, without any list index.
    pub(super) letters: String,
    pub(super) value: &'a str,
    /// The number of list elements given under this name, with any index.
    pub(super) list_len: usize,
}

/// A real setting whose name was misspelled or written in the wrong section.
#[derive(Clone, Copy)]
pub(super) struct IntendedKey {
    pub(super) key: &'static SettingKey,
    /// Whether the name also has a word that Phalanx doesn't know, which could reverse its meaning,
    /// as in `skipHostnameVerification`.
    pub(super) is_qualified: bool,
}

impl<'a> Name<'a> {
    pub(super) fn new(unknown: &'a UnknownName, own_role: Role) -> Self {
        let value = unknown.value.expose().trim();
        let swallowed = unknown.name.split_once([':', '=']);
        let (written, value) = swallowed
            .filter(|_| value.is_empty())
            .unwrap_or((&unknown.name, value));
        let normalized = normalize(written);
        let letters = normalized.trim_end_matches(|c: char| c.is_ascii_digit());
        // `phalanx.broker.…` is an obvious guess for `zeebe.broker.…`.
        let letters = match letters.strip_prefix("phalanx") {
            Some(rest) if rest.starts_with("management") => rest.to_owned(),
            Some(rest) if rest.starts_with("broker") || rest.starts_with("gateway") => {
                format!("zeebe{rest}")
            }
            _ => letters.to_owned(),
        };
        let mut roles = [Role::Broker, Role::Gateway].into_iter();
        let named_role = roles.find(|role| letters.contains(role.as_str()));
        Self {
            unknown,
            written,
            section: Section::of(&letters),
            role: named_role.unwrap_or(own_role),
            letters,
            value,
            list_len: 0,
        }
    }

    /// Returns the setting that this name spells in the wrong section, with a typo, or as part of a
    /// longer name.
    pub(super) fn intended(&self) -> Option<IntendedKey> {
        let found = |key, is_qualified| IntendedKey { key, is_qualified };
        self.misplaced()
            .or_else(|| Some(found(typo::closest_key(self)?, false)))
            .or_else(|| Some(found(self.contained_protection()?, true)))
    }

    /// Returns the setting that this name spells, letter for letter, in the wrong section.
    pub(super) fn misplaced(&self) -> Option<IntendedKey> {
        let exact = self.key_by_path().or_else(|| self.key_by_name());
        let key = exact.or_else(|| self.qualified_protection())?;
        Some(IntendedKey {
            key,
            is_qualified: exact.is_none(),
        })
    }

    /// Finds the key whose path ends the name, whatever its root is called and however far it was
    /// indented.
    fn key_by_path(&self) -> Option<&'static SettingKey> {
        if self.letters.ends_with(CAMUNDA_SWITCH) {
            return Some(table::TLS_ENABLED.key(self.role));
        }
        let role_root = format!("zeebe{}", self.role);
        let found = schema::names().iter().find(|it| {
            // A protection's whole section may have slipped below one of its siblings.
            let below_role = (it.normalized.strip_prefix(&role_root))
                .filter(|_| it.key.is_security_setting() && self.letters.starts_with(&role_root));
            let below_root = below_role.or_else(|| it.normalized.strip_prefix("zeebe"));
            // Other programs have a `server` section too.
            let is_ours = self.section.is_ours() && self.is_management();
            let below_root =
                below_root.or_else(|| it.normalized.strip_prefix("management").filter(|_| is_ours));
            self.letters.ends_with(below_root.unwrap_or(&it.normalized))
        });
        found.map(|it| it.key)
    }

    /// Finds the key whose own name follows nothing but section names.
    fn key_by_name(&self) -> Option<&'static SettingKey> {
        if self.is_unrelated_variable() {
            return None;
        }
        let mentions_tls = mentions_tls(self.written);
        let is_named = |name: &str| {
            let sections = self.letters.strip_suffix(name);
            sections.is_some_and(|it| strip_sections(it).0.is_empty())
        };
        let found = self.keys().filter(|key| {
            if is_switch(key) {
                mentions_tls && (is_named("enabled") || is_named(""))
            } else if self.section == Section::Foreign && !key.is_security_setting() {
                false
            } else {
                // `ip` and `uri` are too common to count without a hint of TLS.
                let rule = key.spec.name.strip_prefix("peerIdentity.");
                let name = normalize(key.spec.name);
                // A file's setting is as likely to be written with either ending, or without.
                let endings = ["", "file", "path"];
                is_named(&name)
                    || file_stem(&name)
                        .is_some_and(|stem| endings.iter().any(|it| is_named(&[stem, it].concat())))
                    || rule.is_some_and(|rule| mentions_tls && is_named(&normalize(rule)))
            }
        });
        // Of two settings with one name, the one with a default is more commonly used.
        found.min_by_key(|key| key.default.is_empty())
    }

    /// Finds the protection whose own name ends the name. Beside an unknown word, it takes two
    /// section names to tell our `zeebe.broker.authToken` from a client's `ZEEBE_ACCESS_TOKEN`.
    fn qualified_protection(&self) -> Option<&'static SettingKey> {
        self.protections().find(|key| {
            let Some(sections) = self.letters.strip_suffix(&normalize(key.spec.name)) else {
                return false;
            };
            let (rest, leading) = strip_sections(sections);
            let has_parent = SECTION_WORDS.iter().any(|word| rest.ends_with(word));
            self.section.is_ours() && leading + usize::from(has_parent) >= 2
        })
    }

    /// Finds the protection whose own name starts a longer name, as in `tls.clientAuth.enabled`.
    /// After two of our section names it can appear anywhere, and even `token` counts.
    fn contained_protection(&self) -> Option<&'static SettingKey> {
        let is_private = self.is_script_variable() && !mentions_tls(self.written);
        if is_private || self.is_unrelated_variable() || self.section == Section::Foreign {
            return None;
        }
        let (rest, leading) = strip_sections(&self.letters);
        let is_among_ours = self.section.is_ours() && leading >= 2;
        let contained = self.protections().filter(|key| {
            let name = normalize(key.spec.name.split('.').next().unwrap_or_default());
            let found = rest.split_once(file_stem(&name).unwrap_or(&name));
            found.is_some_and(|(before, _)| is_among_ours || (before.is_empty() && !key.is_token()))
        });
        // Both `token` and `tokenFile` are candidates for `tokenPath`.
        contained.max_by_key(|key| {
            let [rest, name] =
                [rest, &normalize(key.spec.name)].map(|it| it.replace("path", "file"));
            (rest.contains(&name), name.len())
        })
    }

    /// Returns the protections among [`Self::keys`], apart from the TLS switch.
    fn protections(&self) -> impl Iterator<Item = &'static SettingKey> {
        (self.keys()).filter(|key| key.guards_access() && !is_switch(key))
    }

    /// Returns the management port's keys or the role's, whichever the name is about.
    pub(super) fn keys(&self) -> impl Iterator<Item = &'static SettingKey> + use<> {
        let section = (!self.is_management()).then_some(self.role);
        (schema::keys().iter()).filter(move |key| key.section == section)
    }

    /// Returns the normalized name without its leading section names.
    pub(super) fn own_part(&self) -> &str {
        strip_sections(&self.letters).0
    }

    /// Returns whether the name could be about TLS between nodes.
    pub(super) fn may_concern_tls(&self) -> bool {
        match self.section {
            _ if self.is_management() || self.is_unrelated_variable() => false,
            Section::Import => true,
            // `tls.cert` counts, but another program's `database.ssl` doesn't.
            Section::Unrelated => {
                let is_section = |part: &&str| strip_sections(&normalize(part)).0.is_empty();
                let sections = self.written.split('.').take_while(is_section).count();
                self.written.split('.').take(sections + 1).any(mentions_tls)
            }
            // These can still have the switch indented below them.
            Section::Foreign => self.letters.ends_with("networksecurityenabled"),
            section => section.is_ours() && mentions_tls(self.written),
        }
    }

    /// Returns the value, if it is a boolean.
    pub(super) fn switch(&self) -> Option<bool> {
        parse::boolean(self.value)
    }

    /// Returns whether the value is a quantity or address, and so can't be a switch, secret or path.
    pub(super) fn has_plain_value(&self) -> bool {
        let value = self.value;
        let is_quantity = (parse::duration(value).is_some() || parse::size(value).is_some())
            && self.switch().is_none()
            && value.len() < TOKEN_LEN_MIN;
        let is_address = |text: &str| {
            text.parse::<ContactUrl>().is_ok()
                || parse_host(text).is_ok_and(|host| host.parse::<std::net::IpAddr>().is_ok())
                || text.starts_with("http://")
                || text.starts_with("https://")
        };
        is_quantity || (!value.contains('@') && value.split(',').map(str::trim).all(is_address))
    }

    /// Returns whether this is a variable outside Phalanx's and Zeebe's prefixes, such as `HOME`.
    pub(super) fn is_unrelated_variable(&self) -> bool {
        !self.unknown.source.is_file()
            && (self.section == Section::Unrelated || self.letters.starts_with("server"))
    }

    /// Returns whether this is a `PHALANX_…` variable, which scripts and tests use for themselves.
    pub(super) fn is_script_variable(&self) -> bool {
        !self.unknown.source.is_file() && self.written.starts_with("PHALANX")
    }

    pub(super) fn is_management(&self) -> bool {
        self.letters.contains("management") || self.letters.starts_with("server")
    }
}

pub(super) fn is_switch(key: &SettingKey) -> bool {
    key.is_tls_switch() || key.is(&table::SSL_ENABLED)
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

/// Returns a normalized name without its ending, if it names a file.
fn file_stem(name: &str) -> Option<&str> {
    (name.strip_suffix("path")).or_else(|| name.strip_suffix("file"))
}

/// Strips the leading section names from a normalized name, and counts them.
fn strip_sections(mut name: &str) -> (&str, usize) {
    let mut count = 0;
    while let Some(rest) = SECTION_WORDS.iter().find_map(|it| name.strip_prefix(it)) {
        (name, count) = (rest, count + 1);
    }
    (name, count)
}
