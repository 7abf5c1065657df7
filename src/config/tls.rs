//! Finds names that ask for TLS between nodes, but are not read.
//!
//! All nodes of a cluster often have the same file. Therefore, if they run without TLS by mistake,
//! none of them notices. If the switch is not set, such a name is an error for this reason. A name
//! asks for TLS if it belongs to one of our sections, possibly with wrong letters, if it has a word
//! for security, and if its value does not mean "no".

use super::elsewhere::{self, Here};
use super::names::{before, suggestion};
use super::parse::boolean;
use super::problem::{Findings, Problem};
use super::schema::{self, collapse};
use super::settings::Settings;
use super::source::Source;
use phalanx_gossip::member::Role;

/// Sections in which every word for security counts.
const OWN: [&str; 7] = [
    "zeebebroker",
    "zeebecluster",
    "camundacluster",
    "brokernetworksecurity",
    "gatewayclustersecurity",
    "phalanx",
    "atomix",
];
/// Sections of Zeebe's broker with their own TLS.
const FOREIGN: [&str; 4] = [
    "zeebebrokerdatabackup",
    "zeebebrokerexperimental",
    "zeebebrokerexporter",
    "zeebebrokergateway",
];
/// In other sections, names for nodes have only words that begin or end with these, words for
/// security, and words of the switch.
const NODES: [&str; 16] = [
    "zeebe", "camunda", "broker", "cluster", "gateway", "node", "network", "inter", "intra",
    "peer", "member", "messag", "gossip", "comm", "trans", "replica",
];
const SECURITY: [&str; 7] = [
    "security", "secure", "encrypt", "tls", "tsl", "ssl", "plain",
];
const SWITCH: [&str; 17] = [
    "", "active", "disable", "disabled", "enable", "enabled", "enforced", "force", "mode", "no",
    "on", "only", "protocol", "require", "required", "strict", "use",
];
/// Zeebe's names for TLS between clients and gateways.
const CLIENTS: [&str; 3] = [
    "zeebegatewaysecurity",
    "zeebebrokergatewaysecurity",
    "camundasecurityssl",
];
/// Sections of Camunda's other programs in the same file.
const APPLICATIONS: [&str; 14] = [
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
const OFF: [&str; 7] = [
    "disable", "insecure", "nossl", "notls", "plain", "skipssl", "skiptls",
];
/// Words that often have wrong letters.
const LONG: [&str; 8] = [
    "broker", "camunda", "cluster", "enabled", "network", "phalanx", "security", "zeebe",
];

/// A name that asks for TLS.
#[derive(Debug)]
pub(super) struct Request {
    problem: Problem,
    /// True if it stops the node, unless the switch is set. Otherwise, it may be for other software
    /// or for clients.
    is_sure: bool,
    /// True if it can only be for Phalanx, so that it always causes a warning.
    pub(super) is_ours: bool,
}

impl Request {
    /// Returns the request in `name`, which a node of `section` does not read.
    pub(super) fn new(name: &str, value: &str, place: &Source, section: Role) -> Option<Self> {
        let parts = parts(name);
        let word = parts.concat();
        let value = value.trim().to_ascii_lowercase();
        if !is_positive(&word, &value) {
            return None;
        }
        let is_said = ["tls", "mtls", "ssl"].contains(&&*value)
            || parts.iter().any(|part| is_of(part, &SECURITY));
        let is_in = |sections: &[&str]| sections.iter().any(|section| word.contains(section));
        let is_own = is_in(&OWN) && !is_in(&FOREIGN);
        let setting = match is_own {
            true => setting_in_own_section(&parts, is_said)?,
            false if is_said => setting_elsewhere(&parts, name, place)?,
            false => return None,
        };
        let is_for_clients = CLIENTS.iter().any(|clients| word.starts_with(clients));
        let is_for_others = is_for_clients || schema::find(name, section).is_some();
        // Somebody may set only a certificate in advance.
        if is_for_others && setting != "enabled" {
            return None;
        }
        let has_brand = is_own || word.contains("zeebe") || word.contains("camunda");
        // Zeebe's gateway has both kinds of TLS, so the setting for nodes is next to the other.
        let section = match word.starts_with(CLIENTS[0]) {
            true => Role::Gateway,
            false => section,
        };
        let [setting, switch] = [setting, "enabled"].map(|setting| {
            let key = schema::security_key(section, setting);
            suggestion(place, name, key)
        });
        let on = match setting == switch {
            true => String::new(),
            false => format!(" and set {switch} to true"),
        };
        let remedy = format!("write {setting}{on}, or set it to false if you do not want TLS");
        let text = format!("{}asks for TLS, but is not read", before(place, name));
        Some(Self {
            problem: Problem::new(None, place, text, remedy),
            is_sure: !is_for_clients && (has_brand || !place.is_variable()),
            is_ours: has_brand && !is_for_others,
        })
    }
}

/// Returns the setting that a name in one of our sections means. Without a word for security, it
/// must be the name of a file. `KEY` or `CA` at the end of a longer name may be anything.
fn setting_in_own_section(parts: &[String], is_said: bool) -> Option<&'static str> {
    let (setting, start) = setting_at_end(parts);
    let files = ["certificate", "keyStore", "privateKey", "trusted"];
    let is_file = files.iter().any(|file| setting.starts_with(file));
    let is_clear =
        parts[start..].concat().len() > "key".len() || OWN.contains(&&*parts[..start].concat());
    (is_said || (is_file && is_clear)).then_some(setting)
}

/// Returns the setting that a name with a word for security means, if it can only be for nodes. In
/// a file, the block for TLS of another cluster's software counts too.
fn setting_elsewhere(parts: &[String], name: &str, place: &Source) -> Option<&'static str> {
    let (setting, start) = setting_at_end(parts);
    let others = || parts[..start].iter().map(String::as_str);
    let is_node = |part| is_of(part, &NODES);
    let mut without_switch = others().filter(|part| !SWITCH.contains(part));
    let is_plain = without_switch
        .clone()
        .all(|part| is_node(part) || is_of(part, &SECURITY));
    let is_of_node = is_plain && (setting == "enabled" || others().any(is_node));
    let top = collapse(name.split('.').next().unwrap_or_default());
    let is_block = !place.is_variable()
        && !APPLICATIONS.contains(&&*top)
        && without_switch
            .next_back()
            .is_some_and(|part| is_of(part, &SECURITY));
    (is_of_node || is_block).then_some(setting)
}

/// Returns the setting that the end of a name means, and the number of parts before that end.
fn setting_at_end(parts: &[String]) -> (&'static str, usize) {
    match elsewhere::find_end(parts) {
        Some((Here::Setting(setting), start)) if setting != "enabled" => (setting, start),
        _ => ("enabled", parts.len()),
    }
}

/// Makes problems of the requests if the switch is not set, or else warnings.
pub(super) fn judge(settings: &Settings, findings: &mut Findings) {
    let switch = settings.ending(".security.enabled");
    let is_decided = !switch.source.is_default();
    for request in std::mem::take(&mut findings.requests) {
        match (is_decided, request.is_sure) {
            (false, true) => findings.problems.push(request.problem),
            (true, _) if !request.is_ours => {}
            _ => findings.warnings.push(request.problem),
        }
    }
}

/// Returns the parts of a path or a variable, with corrected letters in the longer words.
pub(super) fn parts(name: &str) -> Vec<String> {
    let corrected = |part| {
        let part = collapse(part);
        let is_meant = |word: &&&str| strsim::osa_distance(word, &part) <= word.len() / 4;
        match LONG.iter().find(is_meant) {
            Some(word) => (*word).to_owned(),
            None => part,
        }
    };
    name.split(['.', '_', '[']).map(corrected).collect()
}

/// Returns whether a value asks for the meaning of its name, or forbids the opposite.
fn is_positive(word: &str, value: &str) -> bool {
    if word.ends_with("off") || OFF.iter().any(|off| word.contains(off)) {
        return boolean(value) == Some(false);
    }
    match value {
        "" | "disable" | "disabled" | "insecure" | "never" | "none" | "null" | "plain"
        | "plaintext" => false,
        other => boolean(other) != Some(false),
    }
}

/// Returns whether a part of a name begins or ends with one of the words.
fn is_of(part: &str, words: &[&str]) -> bool {
    let mut words = words.iter();
    words.any(|word| part.starts_with(word) || part.ends_with(word))
}
