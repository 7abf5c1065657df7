//! Finds names that a node does not read, and suggests the right ones.

use super::elsewhere::{self, Here};
use super::problem::{Findings, Problem};
use super::schema::{self, Key, collapse};
use super::source::Source;
use super::spring;
use super::tls::{self, Request};
use phalanx_gossip::member::Role;

/// The sections in which each name must be known, without separators. Inner sections come first.
const CHECKED: [&str; 6] = [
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
const NEARBY: [&str; 3] = ["zeebe", "camundacluster", "management"];
/// Parts of names in these sections that have tokens for other services.
const OTHER_SERVICES: [&str; 4] = ["backup", "exporter", "metricsexport", "zeebeclient"];
/// The most wrong letters in a name outside of these sections.
const SLIP_MAX: usize = 2;

impl Findings {
    /// Adds a problem or a warning for an unknown name, if it needs one.
    pub(super) fn note_unread(&mut self, name: &str, value: &str, place: &Source, section: Role) {
        let mut word = collapse(name);
        if let Some(rest) = word.strip_prefix(CAMUNDA_TLS) {
            let rest = rest.strip_prefix("cluster").unwrap_or(rest);
            word = collapse(schema::security(section)) + rest;
        }
        if spring::is_left_to_spring(&word, value, place) {
            let text = format!("{name}: Phalanx does not support this feature of Spring");
            let remedy = "put all settings into the file of --config";
            let warning = Problem::new(None, place, text, remedy);
            return self.warnings.push(warning);
        }
        // Kubernetes has set it for a service.
        if name.ends_with("_PORT") && value.contains("://") {
            return;
        }
        let owner = [Role::Broker, Role::Gateway].into_iter().find(|role| {
            let security = collapse(schema::security(*role));
            word.starts_with(&security)
        });
        let section_of_name = CHECKED
            .into_iter()
            .find(|checked| word.starts_with(checked));
        let is_request = || Request::new(name, value, place, section).is_some();
        let Some(checked) = section_of_name.filter(|_| owner.is_some() || !is_request()) else {
            return self.note_stray(name, value, place, section);
        };
        let end = owner.and_then(|_| elsewhere::find_end(&tls::parts(name)));
        let remedy = match (owner, end) {
            (_, Some((Here::Advice(advice), _))) => advice.to_owned(),
            (Some(owner), Some((Here::Setting(setting), _))) => {
                did_you_mean(place, name, schema::security_key(owner, setting))
            }
            _ => did_you_mean(place, name, nearest(&word, checked)),
        };
        let text = match place.is_variable() {
            true => "unknown variable".to_owned(),
            false => format!("unknown key {name}"),
        };
        let problem = Problem::new(None, place, text, remedy);
        self.problems.push(problem);
    }

    /// Adds a problem or a warning for a name outside of these sections, if it asks for TLS, is
    /// nearly the name of a setting, looks like access control, or is in Camunda's section for the
    /// network.
    pub(super) fn note_stray(&mut self, name: &str, value: &str, place: &Source, section: Role) {
        let word = collapse(name);
        let access_control = misplaced_access_control(&word, section);
        if let Some(request) = Request::new(name, value, place, section) {
            let is_always_reported = request.is_ours;
            self.requests.push(request);
            if is_always_reported || access_control.is_none() {
                return;
            }
        }
        if word.starts_with(CAMUNDA_COMMAND_API) {
            let name = before(place, name);
            let text = format!("{name}belongs to Zeebe, and Phalanx ignores it");
            self.warnings.push(Problem::new(None, place, text, ""));
        } else if let Some(key) = misspelled(&word).or(access_control) {
            let text = format!("{}is not read by Phalanx", before(place, name));
            let warning = Problem::new(None, place, text, did_you_mean(place, name, key));
            self.warnings.push(warning);
        } else if word.starts_with(CAMUNDA_NETWORK) {
            let text = format!("{}is not read by Phalanx", before(place, name));
            let remedy = "remove it, or look up the right name with `phalanx config env`";
            self.warnings.push(Problem::new(None, place, text, remedy));
        }
    }
}

/// Returns the name as the start of a text, unless the place already has it.
pub(super) fn before(place: &Source, name: &str) -> String {
    match place {
        Source::Environment { variable } if variable == name => String::new(),
        _ => format!("{name} "),
    }
}

/// Returns a variable for a variable, a key for a key, and Camunda's name for one of Camunda's.
pub(super) fn suggestion(place: &Source, name: &str, key: &Key) -> String {
    let is_camundas = name.to_ascii_lowercase().starts_with("camunda");
    let alias = key.aliases.first().filter(|_| is_camundas);
    let path = alias.unwrap_or(&key.path);
    match place {
        Source::Environment { variable } if !variable.contains('.') => schema::variable(path),
        _ => path.clone(),
    }
}

fn did_you_mean(place: &Source, name: &str, key: &Key) -> String {
    format!("did you mean {}?", suggestion(place, name, key))
}

/// Returns the nearest key of a section. A key with few different letters comes first, then one
/// with the same last part, preferably with a default, and then the most similar one.
fn nearest(word: &str, section: &str) -> &'static Key {
    let distance = |name: &&schema::Name| {
        let distance = strsim::osa_distance(word, &name.word);
        let end = name.key.path.rsplit('.').next().unwrap_or_default();
        let has_same_end = !name.key.row.is_foreign && word.ends_with(&collapse(end));
        let is_meant = [
            distance <= 1,
            has_same_end && !name.key.row.default.is_empty(),
            has_same_end,
        ];
        let is_foreign = name.key.row.is_foreign;
        (is_meant.map(|is_meant| !is_meant), is_foreign, distance)
    };
    let names = schema::names().iter();
    let names = names.filter(|name| name.word.starts_with(section));
    let nearest = names.min_by_key(distance);
    nearest.expect("every checked section has keys").key
}

/// Returns the key for access control that `word` has in a wrong section.
fn misplaced_access_control(word: &str, section: Role) -> Option<&'static Key> {
    let is_nearby = NEARBY.iter().any(|start| word.starts_with(start));
    if !is_nearby || OTHER_SERVICES.iter().any(|part| word.contains(part)) {
        return None;
    }
    let word = word.trim_end_matches(|c: char| c.is_ascii_digit());
    let has_same_end = |key: &Key| {
        let end = key.path.rsplit('.').next().unwrap_or_default();
        word.ends_with(&collapse(end))
    };
    let is_meant = |key: &&Key| {
        if key.is_identity_rule() {
            word.contains("peeridentity")
        } else {
            key.is_access_control() && has_same_end(key)
        }
    };
    let is_management = word.starts_with("management");
    let keys = schema::keys_of(section).filter(is_meant);
    keys.min_by_key(|key| (!has_same_end(key), key.section.is_none() != is_management))
}

/// Returns the key that `word` probably means.
fn misspelled(word: &str) -> Option<&'static Key> {
    let distance = |known: &str| match known.len().abs_diff(word.len()) {
        _ if known.strip_prefix("zeebe") == Some(word) => 0,
        ..=SLIP_MAX => strsim::osa_distance(word, known),
        _ => usize::MAX,
    };
    let names = schema::names().iter();
    let nearest = names.min_by_key(|name| distance(&name.word))?;
    (distance(&nearest.word) <= SLIP_MAX).then_some(nearest.key)
}
