//! Generates the tables in `docs/reference/scenarios.md` from the schema, and parses the page's
//! examples.
//!
//! Scenario authors never see our Rust types, so the page doesn't name them. A type is either
//! listed in [`FORMATS`] or [`SECTIONS`], or described under the first key that uses it.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value as Json;

use super::{LoadedScenario, Scenario};
use phalanx_test_support::{assert_doc_table, read_file};

const PAGE: &str = "docs/reference/scenarios.md";

/// The types with a syntax of their own, and what the page calls them.
const FORMATS: &[(&str, &str)] = &[
    ("NodeSelector", "node set"),
    ("DurationSpec", "duration"),
    ("ByteSize", "size"),
    ("BitRate", "rate"),
    ("Percentage", "percentage"),
    ("Ppm", "drift"),
    ("LatencySpec", "latency"),
    ("LossSpec", "loss"),
    ("ConfigOverrides", "settings"),
];

/// The types with a table of their own, each with the text and anchor used to link to it.
const SECTIONS: &[(&str, &str, &str)] = &[
    ("NodesSpec", "cluster", "describing-the-nodes"),
    ("DnsSpec", "name", "dns"),
    ("GroupSpec", "group", "groups"),
    ("StartSchedule", "schedule", "start-times"),
    ("CertificateSpec", "certificate", "certificates"),
    ("NetworkSpec", "network", "describing-the-network"),
    ("LinkSpec", "link", "link-properties"),
    ("FaultSchedule", "fault", "injecting-faults"),
    ("Expectations", "expectations", "stating-expectations"),
    ("ObservedState", "state", "member-states"),
];

/// The faults in each table, with the simplest first.
const FAULTS: &[(&str, &str)] = &[
    (
        "process faults",
        "crash vanish leave start restart rolling_restart readdress pause slow",
    ),
    (
        "network faults",
        "partition isolate majorities_ring cut reject oneway hold link",
    ),
    ("connection faults", "reset restart_proxy blackhole"),
    ("state changes", "clock certificate metadata"),
    ("random faults", "chaos inject"),
];

#[test]
fn scenario_docs_describe_every_key() {
    let schema = schemars::schema_for!(Scenario).to_value();
    let types = &schema["$defs"];
    let mut page = Page {
        types,
        first_uses: BTreeMap::new(),
    };

    page.assert_table("top level", "key", keys(&schema));
    for (name, _, anchor) in SECTIONS {
        match words(&types[name]) {
            words if words.is_empty() => page.assert_table(anchor, "key", keys(&types[name])),
            words => assert_glossary(anchor, words),
        }
    }
    page.assert_table(
        "lognormal latency",
        "key",
        keys(&types["DistributionSpec"]["oneOf"][0]),
    );
    page.assert_table("bursty loss", "key", keys(&types["LossSpec"]["anyOf"][1]));

    let mut faults: BTreeMap<_, _> = variants(&types["FaultSchedule"])
        .map(|fault| (fault.name, fault))
        .collect();
    for (table, names) in FAULTS {
        let take = |name| {
            faults
                .remove(name)
                .unwrap_or_else(|| panic!("remove the extra `{name}` from `FAULTS`"))
        };
        page.assert_table(table, "fault", names.split(' ').map(take));
    }
    assert!(faults.is_empty(), "add {:?} to `FAULTS`", faults.keys());

    assert!(
        types["TimeLimit"]["oneOf"] == types["SettleTime"]["oneOf"],
        "`eventually` and `finally` now differ, so give each its own table"
    );
    page.assert_table("states", "condition", variants(&types["TimeLimit"]));
    page.assert_table("windows", "condition", variants(&types["TimeWindow"]));

    let formats = FORMATS
        .iter()
        .map(|(name, label)| ((*label).to_owned(), description(&types[name])));
    assert_glossary("formats", formats);
}

#[test]
fn scenario_reference_has_valid_examples() {
    let page = read_file(PAGE);
    let examples: Vec<_> = page.split("```yaml\n").skip(1).collect();
    assert!(!examples.is_empty(), "{PAGE} should have `yaml` examples");
    for example in examples {
        let (text, _) = example.split_once("```").unwrap();
        if let Err(error) = LoadedScenario::parse(text, Path::new("example.yaml")) {
            panic!("correct this example in {PAGE}: {error}\n{text}");
        }
    }
}

/// A key that can appear in a scenario file.
struct Key<'a> {
    name: &'a str,
    /// The schema for the key's value.
    value: &'a Json,
    description: String,
    is_required: bool,
}

struct Page<'a> {
    /// The schema's types by name.
    types: &'a Json,
    /// The key under which each type was described, so that later keys can refer to it.
    first_uses: BTreeMap<&'a str, String>,
}

impl<'a> Page<'a> {
    fn assert_table(&mut self, name: &str, heading: &str, keys: impl IntoIterator<Item = Key<'a>>) {
        let rows: String = keys.into_iter().map(|key| self.rows("", key)).collect();
        assert!(!rows.is_empty(), "the schema has no keys for {name}");
        let table = format!("\n| {heading} | value | description |\n|---|---|---|\n{rows}\n");
        assert_doc_table(PAGE, name, &table);
    }

    /// Returns the key's row, followed by the rows for any nested keys.
    fn rows(&mut self, prefix: &str, key: Key<'a>) -> String {
        let path = format!("{prefix}{}", key.name);
        // An optional value is either its type or null.
        let value = key.value["anyOf"].get(0).unwrap_or(key.value);
        let item = value.get("items");
        let value = item.unwrap_or(value);
        let TypeText { name, note, nested } = match value["$ref"].as_str() {
            Some(target) => self.describe(target.trim_start_matches("#/$defs/"), &path),
            None => {
                let kind = value["type"].get(0).unwrap_or_else(|| &value["type"]);
                TypeText::named(kind.as_str().unwrap())
            }
        };
        let name = item.map_or_else(|| name.clone(), |_| format!("list of {name}s"));
        let required = if key.is_required { ", required" } else { "" };
        let description = key.description;
        format!("| `{path}` | {name}{required} | {description}{note} |\n{nested}")
    }

    /// Describes the type called `name`, as used by the key at `path`.
    fn describe(&mut self, name: &'a str, path: &str) -> TypeText {
        if let Some((_, label)) = FORMATS.iter().find(|format| format.0 == name) {
            return TypeText::named(*label);
        }
        if let Some((_, label, anchor)) = SECTIONS.iter().find(|section| section.0 == name) {
            return TypeText::named(format!("[{label}](#{anchor})"));
        }
        let schema: &'a Json = &self.types[name];
        let earlier = self.first_uses.get(name).cloned();
        self.first_uses
            .entry(name)
            .or_insert_with(|| path.to_owned());
        let words = words(schema);
        if !words.is_empty() {
            let choices: Vec<_> = words.iter().map(|(word, _)| word.as_str()).collect();
            let mut text = TypeText::named(choices.join(" or "));
            if earlier.is_none() {
                let meanings = words
                    .iter()
                    .map(|(word, meaning)| format!(" {word}: {meaning}"));
                text.note = meanings.collect();
            }
            return text;
        }
        if let Some(earlier) = earlier {
            return TypeText::named(format!("same as `{earlier}`"));
        }
        let keys = keys(schema);
        assert!(!keys.is_empty(), "add {name} to `FORMATS`");
        // The type's first sentence would only repeat the key's description.
        let description = description(schema);
        let details = description
            .find(". ")
            .map_or("", |end| &description[end + 1..]);
        let prefix = format!("{path}.");
        TypeText {
            name: "mapping".to_owned(),
            note: details.to_owned(),
            nested: keys
                .into_iter()
                .map(|key| self.rows(&prefix, key))
                .collect(),
        }
    }
}

/// What a table says about the type of a key's value.
#[derive(Default)]
struct TypeText {
    name: String,
    /// Sentences to append to the key's description.
    note: String,
    /// The rows for nested keys.
    nested: String,
}

impl TypeText {
    fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }
}

fn assert_glossary(name: &str, terms: impl IntoIterator<Item = (String, String)>) {
    let row = |(term, meaning)| format!("| {term} | {meaning} |\n");
    let rows: String = terms.into_iter().map(row).collect();
    assert_doc_table(
        PAGE,
        name,
        &format!("\n| value | meaning |\n|---|---|\n{rows}\n"),
    );
}

/// Returns a mapping's keys, starting with the required ones.
fn keys(mapping: &Json) -> Vec<Key<'_>> {
    let required = mapping["required"]
        .as_array()
        .map_or(&[][..], Vec::as_slice);
    let properties = mapping["properties"].as_object().into_iter().flatten();
    let mut keys: Vec<_> = properties
        .map(|(name, value)| Key {
            name,
            value,
            // A tag such as `dist` is documented by its variant.
            description: description(value.get("description").map_or(mapping, |_| value)),
            is_required: required.iter().any(|key| key == name),
        })
        .collect();
    keys.sort_by_key(|key| !key.is_required);
    keys
}

/// Returns the faults or conditions that an entry can choose from.
fn variants(entry: &Json) -> impl Iterator<Item = Key<'_>> {
    let choices = entry["oneOf"].as_array().unwrap().iter();
    choices.map(|choice| Key {
        description: description(choice),
        is_required: false,
        ..keys(choice).remove(0)
    })
}

/// Returns the words that a value can be set to, with their meanings.
fn words(schema: &Json) -> Vec<(String, String)> {
    let choices = schema["oneOf"].as_array().into_iter().flatten();
    choices
        .filter_map(|choice| {
            Some((
                format!("`{}`", choice["const"].as_str()?),
                description(choice),
            ))
        })
        .collect()
}

fn description(schema: &Json) -> String {
    let text = schema["description"].as_str().unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
