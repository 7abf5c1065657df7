//! Node selectors such as `n3`, `n2..n5`, `group:a` and `not:random:25%`.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::units::Percentage;
use crate::NodeId;

/// A set of nodes: `n3`, `n2..n5`, `all`, `group:NAME`, `zone:NAME` or a list of sets. `random:2`,
/// `random:25%`, `minority` and `majority` are drawn from the seed, `rest` selects the remaining
/// nodes in a partition, and the prefix `not:` inverts a set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(try_from = "SelectorText", into = "SelectorText")]
pub struct NodeSelector(
    #[cfg_attr(test, schemars(with = "SelectorText"))] pub(super) Vec<SelectorTerm>,
);

/// A string or a list of strings.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(
    untagged,
    expecting = "expected a node set such as n3, n1..n3 or [n1, n4]"
)]
enum SelectorText {
    One(String),
    Several(Vec<String>),
}

/// A single term in a [`NodeSelector`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SelectorTerm {
    /// `all`
    All,
    /// `group:NAME`
    Group(String),
    /// `majority`: a random set just large enough to be more than half the nodes.
    Majority,
    /// `minority`: a random set just small enough to be less than half the nodes.
    Minority,
    /// `n3`
    Node(u32),
    /// `not:TERM`
    Not(Box<Self>),
    /// `random:3`
    Random(u32),
    /// `random:25%`
    RandomShare(Percentage),
    /// `n2..n5`, inclusive.
    Range(u32, u32),
    /// `rest`: the nodes not covered by the other selectors in a list.
    Rest,
    /// `zone:NAME`
    Zone(String),
}

impl TryFrom<SelectorText> for NodeSelector {
    type Error = String;

    fn try_from(terms: SelectorText) -> Result<Self, String> {
        let texts = match terms {
            SelectorText::One(text) => vec![text],
            SelectorText::Several(texts) => texts,
        };
        let term = |text: &str| {
            let syntax = "n3, n2..n5, all, group:NAME, zone:NAME, random:2, random:25%, minority, majority or not:...";
            parse(text).ok_or_else(|| format!("invalid node set {text}; expected {syntax}"))
        };
        let mut terms = Vec::new();
        for text in &texts {
            // Names may contain separators, so the text is only a list if it isn't a single term.
            match parse(text) {
                Some(whole) => terms.push(whole),
                None => {
                    for part in text.split([',', ';']) {
                        terms.push(term(part.trim())?);
                    }
                }
            }
        }
        Ok(Self(terms))
    }
}

impl From<NodeSelector> for SelectorText {
    fn from(set: NodeSelector) -> Self {
        match &set.0[..] {
            [term] => Self::One(term.to_string()),
            terms => Self::Several(terms.iter().map(SelectorTerm::to_string).collect()),
        }
    }
}

fn parse(text: &str) -> Option<SelectorTerm> {
    let node = |text: &str| text.strip_prefix('n')?.parse().ok();
    Some(match text {
        "all" => SelectorTerm::All,
        "majority" => SelectorTerm::Majority,
        "minority" => SelectorTerm::Minority,
        "rest" => SelectorTerm::Rest,
        _ => match text.split_once(':') {
            Some(("not", _)) => {
                let inner = text.trim_start_matches("not:");
                let negations = (text.len() - inner.len()) / "not:".len();
                match parse(inner)? {
                    SelectorTerm::Rest => return None,
                    term if negations % 2 == 1 => SelectorTerm::Not(Box::new(term)),
                    term => term,
                }
            }
            Some(("group", name)) => SelectorTerm::Group(name.to_owned()),
            Some(("zone", name)) => SelectorTerm::Zone(name.to_owned()),
            Some(("random", amount)) => match Percentage::try_from(amount.to_owned()) {
                Ok(share) => SelectorTerm::RandomShare(share),
                Err(_) => SelectorTerm::Random(amount.parse().ok()?),
            },
            Some(_) => return None,
            None => match text.split_once("..") {
                Some((first, last)) => {
                    SelectorTerm::Range(node(first.trim_end())?, node(last.trim_start())?)
                }
                None => SelectorTerm::Node(node(text)?),
            },
        },
    })
}

impl fmt::Display for SelectorTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::Group(name) => write!(f, "group:{name}"),
            Self::Majority => f.write_str("majority"),
            Self::Minority => f.write_str("minority"),
            Self::Node(number) => write!(f, "n{number}"),
            Self::Not(term) => write!(f, "not:{term}"),
            Self::Random(count) => write!(f, "random:{count}"),
            Self::RandomShare(share) => write!(f, "random:{}", String::from(*share)),
            Self::Range(first, last) => write!(f, "n{first}..n{last}"),
            Self::Rest => f.write_str("rest"),
            Self::Zone(name) => write!(f, "zone:{name}"),
        }
    }
}

impl fmt::Display for NodeSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let terms: Vec<_> = self.0.iter().map(SelectorTerm::to_string).collect();
        f.write_str(&terms.join(", "))
    }
}

impl NodeSelector {
    pub(crate) fn from_nodes(nodes: &[NodeId]) -> Self {
        Self(
            nodes
                .iter()
                .map(|node| SelectorTerm::Node(node_number(*node)))
                .collect(),
        )
    }

    pub(crate) fn has_rest(&self) -> bool {
        self.0.contains(&SelectorTerm::Rest)
    }

    /// Counts the terms that stand for more than a single, named node.
    pub(crate) fn broad_terms(&self) -> usize {
        let is_broad = |term: &&SelectorTerm| !matches!(term, SelectorTerm::Node(_));
        self.0.iter().filter(is_broad).count()
    }

    /// Returns whether the selected nodes depend on the seed.
    pub(crate) fn is_random(&self) -> bool {
        self.0.iter().any(SelectorTerm::is_random)
    }

    /// Replaces the selector with the nodes it has selected, unless it is `all`.
    pub(crate) fn fix_to(&mut self, nodes: &[NodeId]) {
        if self.0 != [SelectorTerm::All] {
            *self = Self::from_nodes(nodes);
        }
    }

    /// Renumbers nodes, dropping those for which `moved` returns `None`. Returns `false` if the
    /// selector is left empty.
    pub(crate) fn renumber(&mut self, moved: &dyn Fn(u32) -> Option<u32>) -> bool {
        self.0.retain_mut(|term| match term {
            SelectorTerm::Node(number) => moved(*number).map(|to| *number = to).is_some(),
            _ => true,
        });
        !self.0.is_empty()
    }
}

impl SelectorTerm {
    pub(super) fn is_random(&self) -> bool {
        match self {
            Self::Not(term) => term.is_random(),
            Self::Majority | Self::Minority | Self::Random(_) | Self::RandomShare(_) => true,
            _ => false,
        }
    }
}

/// Returns a node's number in the scenario, starting from 1 for `n1`.
pub(crate) fn node_number(node: NodeId) -> u32 {
    node.0 + 1
}
