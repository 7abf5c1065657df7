//! Finds the settings that Zeebe would take from Java's options and Spring's inline JSON.
//!
//! Phalanx doesn't apply them, but treats them as unknown names in case one is a protection.

use super::reader::UnknownName;
use super::{flatten, yaml};
use crate::diagnostic::Diagnostics;
use crate::origin::SettingSource;
use crate::spelling::normalize;

/// How many copies of the JSON are parsed. Spring reads just one, and thousands would take long.
const JSON_COUNT_MAX: usize = 4;

/// Returns each `-Dname=value`, if `variable` is `JAVA_OPTS` or the like.
pub(super) fn system_properties(
    variable: &str,
    options: &str,
    source: &SettingSource,
) -> Vec<UnknownName> {
    if !variable.contains("JAVA_") {
        return Vec::new();
    }
    let property = |option: &str| {
        let property = option.trim_matches(['"', '\'']).strip_prefix("-D")?;
        let (name, value) = property.split_once('=')?;
        Some(UnknownName::new(name, value, source))
    };
    options.split_whitespace().filter_map(property).collect()
}

/// Returns the names inside `spring.application.json`, if that is among the `unknown` names.
pub(crate) fn json_names(
    unknown: &[UnknownName],
    diagnostics: &mut Diagnostics,
) -> Vec<UnknownName> {
    let documents = unknown.iter().filter(|it| {
        normalize(&it.name) == "springapplicationjson"
            && it.value.expose().trim_start().starts_with('{')
    });
    let mut names = Vec::new();
    for (index, UnknownName { value, source, .. }) in documents.enumerate() {
        let tree = (index < JSON_COUNT_MAX).then(|| yaml::parse(value.expose()).ok());
        let tree = tree.flatten();
        let Some(leaves) = tree.as_ref().and_then(|tree| flatten::leaves(tree).ok()) else {
            let text = "contains invalid or repeated JSON, which could hide security settings";
            diagnostics.error(None, source, text, "remove it, since Phalanx ignores it");
            continue;
        };
        for leaf in leaves {
            names.push(UnknownName::new(&leaf.path, leaf.text, source));
        }
    }
    names
}
