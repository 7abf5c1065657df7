//! Writes scenarios and timeline entries as YAML.

use serde_json::{Value as Json, json};

use super::expectations::Expectations;
use super::scenario::{NetworkSpec, NodesSpec, Scenario};
use super::timeline::TimelineEntry;

impl Scenario {
    /// Serializes the scenario as YAML, omitting keys that have their default values.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut written = serde_json::to_value(self).expect("all keys are strings");
        for (part, defaults) in [
            ("nodes", json!(NodesSpec::default())),
            ("network", json!(NetworkSpec::default())),
            ("expect", json!(Expectations::default())),
        ] {
            if let Json::Object(entries) = &mut written[part] {
                entries.retain(|key, value| defaults[key] != *value);
            }
        }
        prune(&mut written);
        serde_saphyr::to_string(&written).expect("JSON is a subset of YAML")
    }
}

impl TimelineEntry {
    /// Formats the entry as a single line of YAML.
    pub(crate) fn to_line(&self) -> String {
        let mut written = json!(self);
        if let Some(Json::Object(link)) = written.get_mut("link") {
            link.retain(|_, value| *value != false);
        }
        prune(&mut written);
        flow_style(&written)
    }
}

/// Formats a value on a single line, in YAML flow style.
fn flow_style(value: &Json) -> String {
    match value {
        Json::String(text) => text.clone(),
        Json::Array(items) => {
            let items: Vec<_> = items.iter().map(flow_style).collect();
            format!("[{}]", items.join(", "))
        }
        Json::Object(entries) => {
            let entry = |(key, value)| format!("{key}: {}", flow_style(value));
            let entries: Vec<_> = entries.iter().map(entry).collect();
            format!("{{{}}}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

/// Removes keys with empty values.
fn prune(value: &mut Json) {
    match value {
        Json::Object(entries) => {
            entries.values_mut().for_each(prune);
            entries.retain(|_, value| !is_empty(value));
        }
        Json::Array(items) => items.iter_mut().for_each(prune),
        _ => {}
    }
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::Null => true,
        Json::Array(items) => items.is_empty(),
        Json::Object(entries) => entries.is_empty(),
        _ => false,
    }
}
