//! Reads `SPRING_APPLICATION_JSON`, an environment variable with settings as JSON.

use std::collections::BTreeMap;

use super::yaml::{self, YamlNode, YamlSyntaxError};
use crate::schema;

/// Returns the variable with JSON and its tree. It overrides other variables. As in Spring, its
/// name may also have dots.
pub(crate) fn parse(
    variables: &BTreeMap<String, String>,
) -> Option<(&str, Result<YamlNode, YamlSyntaxError>)> {
    let is_json = |name: &str| schema::normalize(name) == "springapplicationjson";
    let (name, text) = variables.iter().find(|(name, _)| is_json(name))?;
    Some((name, yaml::parse(text)))
}
