//! [`Reader`]: finds the keys of a section in a file or in an environment.
//!
//! It follows Spring's relaxed binding. Capitals, dots, dashes and underscores do not matter.
//! Numbered names are the elements of a list.

use std::collections::BTreeMap;

use super::names::before;
use super::parse;
use super::placeholder::{Placeholders, Variables};
use super::problem::{Findings, Problem};
use super::raw::Node;
use super::schema::{self, Key};
use super::source::{Position, Source};
use super::spring;
use super::tls::Request;
use super::tree;
use super::value::Kind;
use phalanx_gossip::member::Role;
use phalanx_trust::is_material;

/// The value of a key in one source.
#[derive(Clone, Debug)]
pub(super) struct Given {
    pub(super) key: &'static Key,
    /// See [`schema::Name::rank`].
    rank: usize,
    pub(super) place: Source,
    /// The whole text under `None`, or the elements of a list by their numbers, each with its
    /// place.
    texts: BTreeMap<Option<usize>, (String, Source)>,
    /// The error for a value that is missing, such as an empty placeholder. It is only reported if
    /// no other source overrides the value.
    pub(super) unset: Option<String>,
    pub(super) form: Form,
}

/// The way in which a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// `[]`.
    EmptyList,
    /// A key of YAML or JSON without a value.
    Null,
    /// A scalar of YAML or JSON with a placeholder.
    Placeholder,
    /// Any other scalar of YAML or JSON.
    Scalar,
    /// An environment variable.
    Variable,
}

impl Given {
    /// Returns whether the value is empty. An empty list is a value, but for identity rules it must
    /// be written as `[]`.
    pub(super) fn is_blank(&self) -> bool {
        let can_be_blank = if self.key.is_identity_rule() {
            self.form != Form::EmptyList
        } else {
            !self.key.row.is_list
        };
        can_be_blank && !self.has_value()
    }

    /// Returns whether there is a text, or a placeholder that should have had one.
    pub(super) fn has_value(&self) -> bool {
        self.unset.is_some() || self.texts().iter().any(|(text, _)| !text.trim().is_empty())
    }

    /// Returns the place of an empty value, or of the first empty element of a list.
    pub(super) fn first_empty(&self) -> Option<&Source> {
        if self.form == Form::EmptyList || self.unset.is_some() {
            return None;
        }
        if !self.has_value() {
            return Some(&self.place);
        }
        let mut texts = self.texts.values();
        let (_, place) = texts.find(|(text, _)| text.trim().is_empty())?;
        Some(place)
    }

    /// Returns the text of a scalar, or the elements of a list. The list may be one text.
    pub(super) fn texts(&self) -> Vec<(&str, &Source)> {
        let mut texts = Vec::new();
        for (index, (text, place)) in &self.texts {
            if !self.key.row.is_list {
                texts.push((text.as_str(), place));
                continue;
            }
            // Rules and tokens may have commas. The lines of a private key must stay together, so
            // that it is recognised and masked.
            let is_contact = self.key.row.kind == Kind::ContactPoint && !text.contains('@');
            // A file has its own syntax for lists. A split `.*,prod` would match all names.
            let is_one_rule = self.key.is_identity_rule() && self.form != Form::Variable;
            let is_one = is_material(text) || is_one_rule || (index.is_some() && !is_contact);
            let separators = if is_one { &[][..] } else { &[',', '\n'] };
            let items = text.split(separators).map(str::trim);
            let items = items.filter(|item| !item.is_empty());
            texts.extend(items.map(|item| (item, place)));
        }
        texts
    }

    /// Returns the first missing number of a list.
    fn gap(&self) -> Option<usize> {
        let indices = self.texts.keys().flatten().enumerate();
        let mut gaps = indices.filter(|(expected, index)| expected != *index);
        Some(gaps.next()?.0)
    }
}

/// Returns the values of `above`, and those of `beneath` for all other keys.
pub(super) fn over(mut above: Vec<Given>, beneath: Vec<Given>) -> Vec<Given> {
    for given in beneath {
        match above.iter_mut().find(|own| own.key.path == given.key.path) {
            Some(own) if own.is_blank() => *own = given,
            Some(_) => {}
            None => above.push(given),
        }
    }
    above
}

/// Returns the values in the environment.
pub(super) fn read_variables(
    variables: &Variables,
    section: Role,
    findings: &mut Findings,
) -> Vec<Given> {
    spring::note_java_options(variables, section, findings);
    let mut reader = Reader::new(section, None, findings);
    let variables = variables.iter().filter(|(name, _)| !is_of_service(name));
    let mut variables: Vec<_> = variables.collect();
    // Of several spellings, the one with the fewest underscores counts.
    variables.sort_by_key(|(name, _)| name.len());
    for (name, value) in variables {
        let place = Source::environment(name);
        reader.take(name, value, Form::Variable, place.clone(), &place);
    }
    reader.finish()
}

/// Returns whether Kubernetes has made this variable for a service, such as
/// `MANAGEMENT_SERVER_SERVICE_HOST` or `ZEEBE_GATEWAY_PORT_26500_TCP`.
fn is_of_service(name: &str) -> bool {
    let has_port = name.split_once("_PORT_").is_some_and(|(_, rest)| {
        let port = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        port.len() < rest.len()
            && ["_TCP", "_UDP", "_SCTP"]
                .iter()
                .any(|it| port.starts_with(it))
    });
    has_port || name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT")
}

pub(super) struct Reader<'a> {
    section: Role,
    /// The values for placeholders, or `None` for variables.
    placeholders: Option<&'a Placeholders<'a>>,
    findings: &'a mut Findings,
    given: Vec<Given>,
    /// See [`Findings::switches`].
    switches: BTreeMap<usize, (bool, Source)>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        section: Role,
        placeholders: Option<&'a Placeholders<'a>>,
        findings: &'a mut Findings,
    ) -> Self {
        Self {
            section,
            placeholders,
            findings,
            given: Vec::new(),
            switches: BTreeMap::new(),
        }
    }

    /// Returns the values in a tree. `source` returns the source of a position.
    pub(super) fn read_tree(
        mut self,
        root: &Node,
        source: impl Fn(Position) -> Source,
    ) -> Vec<Given> {
        for leaf in tree::leaves(root) {
            let (path, place) = (&leaf.path, source(leaf.at));
            if !tree::is_section(path) {
                let form = if leaf.is_empty_list {
                    Form::EmptyList
                } else if leaf.is_null {
                    Form::Null
                } else if leaf.text.contains("${") {
                    Form::Placeholder
                } else {
                    Form::Scalar
                };
                self.take(path, leaf.text, form, place, &source(leaf.named));
            } else if !leaf.text.is_empty() {
                let name = if path.is_empty() { "the file" } else { path };
                let text = format!("{name} needs further keys, not a value");
                let problem = Problem::new(None, &place, text, "write key: value");
                self.findings.problems.push(problem);
            }
        }
        self.finish()
    }

    /// Reads the text at `place` with the name at `named`.
    fn take(&mut self, name: &str, text: &str, mut form: Form, place: Source, named: &Source) {
        let found = schema::find(name, self.section);
        let rejects_blank = found.is_some_and(|found| found.key.rejects_blank());
        let expanded = match self.placeholders {
            Some(placeholders) if rejects_blank => placeholders.expand_non_empty(text),
            Some(placeholders) => placeholders.expand(text),
            None => Ok(text.to_owned()),
        };
        let Some(found) = found.filter(|found| found.key.is_read_by(self.section)) else {
            // Without its variables, it is unknown whether the value asks for something.
            let value = expanded.unwrap_or_else(|placeholder| placeholder);
            if found.is_some() {
                let request = Request::new(name, &value, named, self.section);
                self.findings.requests.extend(request);
                self.findings.elsewhere.get_or_insert(place);
            } else {
                self.findings.note_unread(name, &value, named, self.section);
            }
            return;
        };
        let key = found.key;
        self.findings.has_own |= key.section.is_some();
        if key.row.is_foreign {
            let name = before(&place, name);
            let text = format!("{name}belongs to Zeebe, and Phalanx ignores it");
            let warning = Problem::new(None, &place, text, "");
            return self.findings.warnings.push(warning);
        }
        if key.row.kind == Kind::ContactPoint && expanded.as_deref().unwrap_or(text).contains('@') {
            self.findings.contact_token = Some(place.clone());
        }
        let (mut text, mut unset) = match expanded {
            // Otherwise, all brokers would be node 0, and TLS would be off.
            Ok(blank) if blank.trim().is_empty() && text.contains("${") && key.is_vital() => {
                (blank, Some(text.to_owned()))
            }
            Ok(text) => (text, None),
            Err(placeholder) => (String::new(), Some(placeholder)),
        };
        if key.is_identity_rule() && unset.is_none() {
            match found.index {
                None if form == Form::Variable && text.trim() == "[]" => {
                    text.clear();
                    form = Form::EmptyList;
                }
                Some(index) if form != Form::Variable && text.trim().is_empty() => {
                    unset = Some(format!("element {index}"));
                }
                _ => {}
            }
        }
        let mut unset = unset.map(|missing| format!("{missing} has no value"));
        let is_intended = form == Form::Null || (form == Form::EmptyList && key.row.is_list);
        if rejects_blank && place.is_file() && !is_intended && text.trim().is_empty() {
            unset.get_or_insert_with(|| "is empty".to_owned());
        }
        if key.is_tls_switch()
            && let Some(is_on) = parse::boolean(text.trim())
        {
            let said = (is_on, place.clone());
            self.switches.entry(found.rank).or_insert(said);
        }
        self.add(Given {
            key,
            rank: found.rank,
            texts: BTreeMap::from([(found.index, (text, place.clone()))]),
            unset,
            form,
            place,
        });
    }

    /// Adds an element to its list, or a value. Of two names, the better one counts, but an empty
    /// value never does.
    fn add(&mut self, given: Given) {
        let key = given.key;
        let mut all = self.given.iter_mut();
        let Some(held) = all.find(|held| held.key.path == key.path) else {
            return self.given.push(given);
        };
        let is_new = |index: &Option<usize>| index.is_some() && !held.texts.contains_key(index);
        let is_next = held.rank == given.rank
            && !held.texts.contains_key(&None)
            && given.texts.keys().all(is_new);
        if is_next {
            held.texts.extend(given.texts);
            held.unset = held.unset.take().or(given.unset);
            return;
        }
        let rank = |given: &Given| (given.is_blank(), given.rank);
        let mut loser = given;
        if rank(&loser) < rank(held) {
            std::mem::swap(held, &mut loser);
        }
        let is_reported = key.is_access_control() && loser.form == Form::Variable;
        if loser.is_blank() && !is_reported {
            return;
        }
        let winner = &held.place;
        // Two spellings of the same name in one file are a mistake.
        if loser.rank == held.rank && winner.is_file() {
            let text = format!("{} also sets it", loser.place);
            let problem = Problem::new(Some(key), winner, text, "remove one of them");
            self.findings.problems.push(problem);
        } else {
            let text = format!("is ignored, because {winner} sets the same key");
            let warning = Problem::new(Some(key), &loser.place, text, "");
            self.findings.warnings.push(warning);
        }
    }

    /// Returns the value of each key in the source.
    pub(super) fn finish(self) -> Vec<Given> {
        self.findings.switches.extend(self.switches);
        for given in &self.given {
            if let Some(gap) = given.gap() {
                let remedy = format!(
                    "number the elements from 0 without a gap, or use {} with commas",
                    given.key.variable
                );
                let text = format!("element {gap} is missing");
                let problem = Problem::new(Some(given.key), &given.place, text, remedy);
                self.findings.problems.push(problem);
            }
        }
        self.given
    }
}
