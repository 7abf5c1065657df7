//! Checks that the schema and the tables in `docs/reference/scenarios.md` match the types, and that
//! every shipped scenario parses.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use super::{LoadedScenario, Scenario};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const MARK: &str = "<!-- reference: written by a test -->\n";

/// After changing the types, run `UPDATE_DOCS=1 cargo test docs` to regenerate both files.
#[test]
fn schema_and_docs_match_scenario_types() {
    let schema = schemars::schema_for!(Scenario).to_value();
    let page = Path::new(ROOT).join("docs/reference/scenarios.md");
    let found = fs::read_to_string(&page).unwrap();
    let (text, _) = found
        .split_once(MARK)
        .expect("the page should contain the marker");
    let text = format!("{text}{MARK}{}", reference(&schema));
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenario/schema.json");
    // Strip the indentation, since the file is embedded in the binary.
    let schema = serde_json::to_string_pretty(&schema)
        .unwrap()
        .lines()
        .map(|line| line.trim_start().to_owned() + "\n")
        .collect::<String>();
    for (file, expected) in [(page, text), (file, schema)] {
        if std::env::var_os("UPDATE_DOCS").is_some() {
            fs::write(&file, expected).unwrap();
        } else {
            let is_same = fs::read_to_string(&file).unwrap() == expected;
            assert!(
                is_same,
                "{file:?} is out of date; run `UPDATE_DOCS=1 cargo test docs`"
            );
        }
    }
}

/// If a type shares more than this many rows with an earlier type, its table refers to the earlier
/// type instead of repeating the rows.
const EQUAL_ROWS_MAX: usize = 5;

/// Generates the reference, with a section for the top level followed by one per type.
fn reference(schema: &Json) -> String {
    let types = schema["$defs"]
        .as_object()
        .unwrap()
        .iter()
        .map(|(name, schema)| (name.as_str(), schema));
    let mut text = String::new();
    let mut owners = BTreeMap::new();
    for (name, schema) in [("The file", schema)].into_iter().chain(types) {
        let mut rows = keys(schema);
        for choice in schema["oneOf"].as_array().into_iter().flatten() {
            match choice["const"].as_str() {
                Some(word) => rows.push((word, String::new(), description(choice))),
                None => rows.extend(keys(choice)),
            }
        }
        let earlier: Vec<_> = rows.iter().filter_map(|row| owners.get(row)).collect();
        let like = earlier.get(EQUAL_ROWS_MAX).map(|name| **name);
        if like.is_some() {
            rows.retain(|row| !owners.contains_key(row));
        }
        owners.extend(rows.iter().cloned().map(|row| (row, name)));
        writeln!(text, "\n### {name}\n\n{}", description(schema)).unwrap();
        if !rows.is_empty() {
            text += "\n| name | type | description |\n|---|---|---|\n";
        }
        for (key, value_type, meaning) in rows {
            writeln!(text, "| `{key}` | {value_type} | {meaning} |").unwrap();
        }
        if let Some(like) = like {
            writeln!(text, "| … |  | Any condition from {like}. |").unwrap();
        }
    }
    text
}

/// Returns the name, type and description of each key in a mapping.
fn keys(schema: &Json) -> Vec<(&str, String, String)> {
    schema["properties"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, value)| {
            let described = if value["description"].is_string() {
                value
            } else {
                schema
            };
            (key.as_str(), type_name(value), description(described))
        })
        .collect()
}

fn description(schema: &Json) -> String {
    let text = schema["description"].as_str().unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns a short name for a value's type.
fn type_name(schema: &Json) -> String {
    let name = schema["$ref"]
        .as_str()
        .and_then(|name| name.rsplit('/').next());
    let kinds = schema["type"]
        .as_array()
        .map_or(&schema["type"], |kinds| &kinds[0]);
    match (name, kinds.as_str()) {
        (Some(name), _) => name.to_owned(),
        (None, Some("array")) => format!("list of {}", type_name(&schema["items"])),
        (None, Some(kind)) => kind.to_owned(),
        (None, None) if schema["anyOf"].is_array() => type_name(&schema["anyOf"][0]),
        (None, None) => "settings".to_owned(),
    }
}

/// Serializing a scenario and parsing it again yields the same scenario.
#[test]
fn shipped_scenarios_round_trip_through_yaml() {
    for file in scenarios() {
        let loaded = LoadedScenario::load(&file).unwrap_or_else(|error| panic!("{error}"));
        let text = loaded.scenario.to_yaml();
        let again =
            LoadedScenario::parse(&text, &file).unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert_eq!(again.scenario.to_yaml(), text, "{}", file.display());
        let spans = |loaded: &LoadedScenario| loaded.case(1).plan.spans;
        assert_eq!(spans(&again), spans(&loaded), "{}", file.display());
    }
}

pub(crate) fn scenarios() -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut todo = vec![Path::new(ROOT).join("simulations")];
    while let Some(directory) = todo.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            match path.extension() {
                None => todo.push(path),
                Some(extension) if extension == "yaml" => files.push(path),
                Some(_) => {}
            }
        }
    }
    files.sort();
    files
}
