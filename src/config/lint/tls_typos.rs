//! Detects misspelled or misplaced keys that were meant to enable TLS between nodes.
//!
//! All nodes of a cluster often have the same file. Therefore, if they run without TLS by mistake,
//! none of them notices. So such a name is an error if the switch is not set. A key is such a
//! typo if it belongs to one of our sections, possibly misspelled, if it has a word for security,
//! and if its value does not mean "no".

use super::foreign_names::{self, SettingEquivalent};
use super::wording::{name_prefix, suggestion};
use crate::diagnostic::{Diagnostic, Diagnostics, UnreadTlsRequest};
use crate::schema::{self, normalize};
use crate::source::origin::SettingSource;
use crate::value::parse::boolean;
use phalanx_gossip::member::Role;

/// Sections in which every word for security counts.
const OWN_SECTIONS: [&str; 7] = [
    "zeebebroker",
    "zeebecluster",
    "camundacluster",
    "brokernetworksecurity",
    "gatewayclustersecurity",
    "phalanx",
    "atomix",
];
/// Sections of Zeebe's broker with their own TLS.
const FOREIGN_SECTIONS: [&str; 4] = [
    "zeebebrokerdatabackup",
    "zeebebrokerexperimental",
    "zeebebrokerexporter",
    "zeebebrokergateway",
];
/// In other sections, names for nodes have only words that begin or end with these, words for
/// security, and words of the switch.
const NODE_WORDS: [&str; 16] = [
    "zeebe", "camunda", "broker", "cluster", "gateway", "node", "network", "inter", "intra",
    "peer", "member", "messag", "gossip", "comm", "trans", "replica",
];
const SECURITY_WORDS: [&str; 7] = [
    "security", "secure", "encrypt", "tls", "tsl", "ssl", "plain",
];
const SWITCH_WORDS: [&str; 17] = [
    "", "active", "disable", "disabled", "enable", "enabled", "enforced", "force", "mode", "no",
    "on", "only", "protocol", "require", "required", "strict", "use",
];
/// Zeebe's names for TLS between clients and gateways.
const CLIENT_TLS_SECTIONS: [&str; 3] = [
    "zeebegatewaysecurity",
    "zeebebrokergatewaysecurity",
    "camundasecurityssl",
];
/// Camunda's sections for the authentication of users and clients.
const USER_SECURITY_SECTIONS: [&str; 3] = [
    "zeebegatewaysecurity",
    "zeebebrokergatewaysecurity",
    "camundasecurity",
];
/// In those sections, only names that begin with these words are about TLS.
const PEER_CHECK_WORDS: [&str; 8] = [
    "allowed",
    "authclients",
    "cert",
    "client",
    "endpoint",
    "mutual",
    "timeout",
    "verif",
];
/// Sections of Camunda's other programs in the same file.
const APPLICATION_SECTIONS: [&str; 14] = [
    "camunda",
    "connectors",
    "elasticsearch",
    "identity",
    "keycloak",
    "logging",
    "management",
    "opensearch",
    "operate",
    "optimize",
    "server",
    "spring",
    "tasklist",
    "zeebe",
];
/// Words that mean that TLS is off.
const NEGATING_WORDS: [&str; 7] = [
    "disable", "insecure", "nossl", "notls", "plain", "skipssl", "skiptls",
];
/// Words whose typos are corrected.
const CORRECTED_WORDS: [&str; 8] = [
    "broker", "camunda", "cluster", "enabled", "network", "phalanx", "security", "zeebe",
];

impl UnreadTlsRequest {
    /// Checks whether `name`, which a node of `section` does not read, was meant to enable TLS.
    pub(crate) fn detect(
        name: &str,
        value: &str,
        source: &SettingSource,
        section: Role,
    ) -> Option<Self> {
        let parts = split_words(name);
        let word = parts.concat();
        let value = value.trim().to_ascii_lowercase();
        if !enables_tls(&word, &value) {
            return None;
        }
        let mentions_tls = ["tls", "mtls", "ssl"].contains(&&*value)
            || parts.iter().any(|part| has_affix(part, &SECURITY_WORDS));
        let is_in = |sections: &[&str]| sections.iter().any(|section| word.contains(section));
        let is_own = is_in(&OWN_SECTIONS) && !is_in(&FOREIGN_SECTIONS);
        let setting = match is_own {
            true => setting_in_own_section(&parts, mentions_tls)?,
            false if mentions_tls => setting_in_other_section(&parts, name, source)?,
            false => return None,
        };
        let is_for_clients = CLIENT_TLS_SECTIONS
            .iter()
            .any(|clients| word.starts_with(clients));
        let is_for_others = is_for_clients || schema::find(name, section).is_some();
        // Somebody may set only a certificate in advance.
        if is_for_others && setting != "enabled" {
            return None;
        }
        let has_brand = is_own || has_brand(&word);
        // Zeebe's gateway has both kinds of TLS, so the setting for nodes is next to the other.
        let section = if word.starts_with(CLIENT_TLS_SECTIONS[0]) {
            Role::Gateway
        } else {
            section
        };
        let [setting, switch] = [setting, "enabled"].map(|setting| {
            let key = schema::security_key(section, setting);
            suggestion(source, name, key)
        });
        let on = if setting == switch {
            String::new()
        } else {
            format!(" and set {switch} to true")
        };
        let remedy = format!("write {setting}{on}, or set it to false if you do not want TLS");
        let text = format!("{}asks for TLS, but is not read", name_prefix(source, name));
        Some(Self {
            diagnostic: Diagnostic::new(None, source, text, remedy),
            is_fatal: !is_for_clients && (has_brand || !source.is_variable()),
            is_for_phalanx: has_brand && !is_for_others,
        })
    }
}

/// Returns the setting that a name in one of our sections means. Without a word for security, it
/// must be the name of a file. `KEY` or `CA` at the end of a longer name may be anything.
fn setting_in_own_section(parts: &[String], mentions_tls: bool) -> Option<&'static str> {
    let (setting, start) = setting_at_end(parts);
    let files = ["certificate", "keyStore", "privateKey", "trusted"];
    let is_file = files.iter().any(|file| setting.starts_with(file));
    let is_clear = parts[start..].concat().len() > "key".len()
        || OWN_SECTIONS.contains(&&*parts[..start].concat());
    (mentions_tls || (is_file && is_clear)).then_some(setting)
}

/// Returns the setting that a name with a word for security means, if it can only be for nodes. In
/// a file, every key in the block for TLS of an unknown program counts too.
fn setting_in_other_section(
    parts: &[String],
    name: &str,
    source: &SettingSource,
) -> Option<&'static str> {
    let (setting, start) = setting_at_end(parts);
    let is_node = |part: &String| has_affix(part, &NODE_WORDS);
    let is_security = |part: &String| has_affix(part, &SECURITY_WORDS);
    let is_plain = |parts: &[String]| {
        let is_switch = |part: &String| SWITCH_WORDS.contains(&part.as_str());
        let mut parts = parts.iter();
        parts.all(|part| is_node(part) || is_security(part) || is_switch(part))
    };
    let before = &parts[..start];
    let is_of_node = is_plain(before) && (setting == "enabled" || before.iter().any(is_node));
    let top = normalize(name.split('.').next().unwrap_or_default());
    let is_in_block = parts.iter().position(is_security).is_some_and(|end| {
        let block = &parts[..=end];
        let word = block.concat();
        let is_unknown = !source.is_variable() && !APPLICATION_SECTIONS.contains(&&*top);
        let is_ours = !source.is_variable() || has_brand(&word);
        let is_for_nodes = is_plain(block) && block.iter().any(is_node);
        // Zeebe's clients have `secure` and `plaintext` in the names of their variables.
        let is_shared = USER_SECURITY_SECTIONS.contains(&&*word)
            || has_affix(&parts[end], &["secure", "plain"]);
        let plain_len = (end..=parts.len()).rfind(|len| is_plain(&parts[..*len]));
        let rest = parts[plain_len.unwrap_or(end)..].concat();
        let checks_peers = PEER_CHECK_WORDS.iter().any(|word| rest.starts_with(word));
        is_unknown || (is_ours && is_for_nodes && (!is_shared || checks_peers))
    });
    (is_of_node || is_in_block).then_some(setting)
}

fn has_brand(word: &str) -> bool {
    word.contains("zeebe") || word.contains("camunda")
}

/// Returns the setting that the suffix of a name means, and the number of words before it.
fn setting_at_end(parts: &[String]) -> (&'static str, usize) {
    match foreign_names::match_suffix(parts) {
        Some((SettingEquivalent::Setting(setting), start)) if setting != "enabled" => {
            (setting, start)
        }
        _ => ("enabled", parts.len()),
    }
}

/// Reports the typos as errors, or as warnings if the TLS switch is set explicitly.
pub(crate) fn report_typos(is_explicit: bool, diagnostics: &mut Diagnostics) {
    for typo in std::mem::take(&mut diagnostics.tls_requests) {
        match (is_explicit, typo.is_fatal) {
            (false, true) => diagnostics.errors.push(typo.diagnostic),
            (true, _) if !typo.is_for_phalanx => {}
            _ => diagnostics.warnings.push(typo.diagnostic),
        }
    }
}

/// Splits a key into words, and corrects typos of known words such as `security`.
pub(crate) fn split_words(name: &str) -> Vec<String> {
    let corrected = |part| {
        let part = normalize(part);
        let is_close = |word: &&&str| strsim::osa_distance(word, &part) <= word.len() / 4;
        match CORRECTED_WORDS.iter().find(is_close) {
            Some(word) => (*word).to_owned(),
            None => part,
        }
    };
    name.split(['.', '_', '[']).map(corrected).collect()
}

/// Returns whether the setting enables TLS, as `tls=true` or `insecure=false` do.
fn enables_tls(word: &str, value: &str) -> bool {
    if word.ends_with("off") || NEGATING_WORDS.iter().any(|off| word.contains(off)) {
        return boolean(value) == Some(false);
    }
    match value {
        "" | "disable" | "disabled" | "insecure" | "never" | "none" | "null" | "plain"
        | "plaintext" => false,
        other => boolean(other) != Some(false),
    }
}

/// Returns whether a part of a name begins or ends with one of the words.
fn has_affix(part: &str, words: &[&str]) -> bool {
    words
        .iter()
        .any(|word| part.starts_with(word) || part.ends_with(word))
}
