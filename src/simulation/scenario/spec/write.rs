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
        if let Json::Object(entries) = &mut written {
            entries.retain(|_, value| *value != json!([]) && *value != json!({}));
        }
        // Quotes keep special spaces in a value from looking like broken indentation.
        let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
        serde_saphyr::to_string_with_options(&written, options).expect("JSON is a subset of YAML")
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

/// Removes unset keys. In settings, a key without a value can override another layer, so it stays.
fn prune(value: &mut Json) {
    match value {
        Json::Object(entries) => {
            entries.retain(|_, value| !value.is_null());
            let parts = entries.iter_mut().filter(|(key, _)| *key != "config");
            parts.for_each(|(_, value)| prune(value));
        }
        Json::Array(items) => items.iter_mut().for_each(prune),
        _ => {}
    }
}
