//! Explains a value that should have been a mapping.
//!
//! The YAML parser only reports the value's position, so we find its key in the text and look up
//! the expected contents in the JSON Schema.

use serde_json::Value as Json;
use serde_saphyr::Location;

use crate::scenario::SCHEMA;
use phalanx_config::source::yaml::{self, YamlContent, YamlNode};

/// A JSON pointer to the schema for a whole scenario.
pub(crate) const SCENARIO: &str = "";
/// A JSON pointer to the schema for a list of faults.
pub(crate) const TIMELINE: &str = "/properties/timeline";

/// Describes the mapping that belongs at a position in `text`, whose schema is at `root`.
pub(crate) fn expected_mapping(text: &str, root: &str, at: Location) -> Option<String> {
    let schema = Schema(serde_json::from_str(SCHEMA).expect("the schema should be valid JSON"));
    let tree = yaml::parse(text).ok()?;
    let (name, expected) = schema.find("the scenario", &tree, schema.0.pointer(root)?, at)?;
    let required = expected["required"].as_array().into_iter().flatten();
    let required: Vec<_> = required
        .filter_map(Json::as_str)
        .map(|key| format!("{key}: …"))
        .collect();
    // The required keys alone aren't a valid example if the mapping also needs one of several more.
    Some(if required.is_empty() || expected["oneOf"].is_array() {
        let keys: Vec<_> = properties(expected).map(|(key, _)| key.as_str()).collect();
        format!(
            "{name} must be a mapping; valid keys are {}",
            keys.join(", ")
        )
    } else {
        format!(
            "{name} must be a mapping, as in {{{}}}",
            required.join(", ")
        )
    })
}

struct Schema(Json);

impl Schema {
    /// Walks `node` and its schema together, returning the name and schema of the value at `at`.
    fn find<'a>(
        &'a self,
        name: &str,
        node: &YamlNode,
        schema: &'a Json,
        at: Location,
    ) -> Option<(String, &'a Json)> {
        let schema = self.resolve(schema)?;
        let position = (node.at.line as u64, node.at.column as u64);
        match &node.content {
            YamlContent::Mapping(entries) => entries.iter().find_map(|(key, value)| {
                let (name, schema) = properties(schema).find(|(name, _)| **name == key.text)?;
                self.find(name, value, schema, at)
            }),
            YamlContent::Sequence(items) if schema["type"] == "array" => items
                .iter()
                .find_map(|item| self.find("each list entry", item, &schema["items"], at)),
            _ => (position == (at.line(), at.column())).then(|| (name.to_owned(), schema)),
        }
    }

    /// Looks through an optional value or a reference to the type's definition.
    fn resolve<'a>(&'a self, schema: &'a Json) -> Option<&'a Json> {
        let schema = schema.pointer("/anyOf/0").unwrap_or(schema);
        match schema["$ref"].as_str() {
            Some(reference) => self.0.pointer(reference.strip_prefix('#')?),
            None => Some(schema),
        }
    }
}

/// Returns a mapping's keys and their schemas, including the keys that select a fault or condition.
fn properties(schema: &Json) -> impl Iterator<Item = (&String, &Json)> {
    let variants = schema["oneOf"].as_array().into_iter().flatten();
    let parts = [schema].into_iter().chain(variants);
    parts
        .filter_map(|part| part["properties"].as_object())
        .flatten()
}
