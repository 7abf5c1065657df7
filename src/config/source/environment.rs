//! Reads settings from environment variables and flags.

use std::collections::BTreeMap;

use super::flatten::ValueSyntax;
use super::java;
use super::layer::Layer;
use super::reader::{SourceReader, UnknownName, setting_above};
use crate::origin::SettingSource;
use crate::schema::{self, SettingKey};
use crate::value::kind::ValueKind;

/// The variable that sets the daemon's log level. The logger reads it directly, so it isn't
/// reported as unknown.
pub const LOG_LEVEL_VARIABLE: &str = "ZEEBE_LOG_LEVEL";

/// A setting supplied as a command-line flag.
#[derive(Clone, Debug)]
pub struct FlagValue {
    /// The flag, such as `--bind`.
    pub flag: &'static str,
    /// The key that the flag sets.
    pub key: &'static SettingKey,
    /// The value, written as it would be in an environment variable.
    pub value: String,
}

impl SourceReader<'_> {
    pub(crate) fn read_variables(
        &mut self,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Layer {
        // A variable that is given twice keeps its last value.
        let mut variables = Vec::from_iter(variables.collect::<BTreeMap<_, _>>());
        variables.retain(|(name, _)| !is_service_link(name) && name != LOG_LEVEL_VARIABLE);
        // If a key is set under several spellings, the one with the fewest underscores wins.
        variables.sort_by_key(|(name, _)| name.len());
        for (name, value) in variables {
            let source = SettingSource::environment(&name);
            let options = java::system_properties(&name, &value, &source);
            self.leftovers.unknown.extend(options);
            self.read_variable(&name, &value, &source);
        }
        self.take_layer()
    }

    pub(crate) fn read_flags(&mut self, flags: &[FlagValue]) -> Layer {
        for FlagValue { flag, key, value } in flags {
            self.read_variable(&key.path, value, &SettingSource::Flag { flag });
        }
        self.take_layer()
    }

    fn read_variable(&mut self, name: &str, text: &str, source: &SettingSource) {
        match schema::find(name, self.role) {
            Some(found) if found.key.spec.is_list && text.trim() == "[]" => {
                self.read_value(found, "", ValueSyntax::EmptyList, source);
            }
            Some(found) => self.read_value(found, text, ValueSyntax::Scalar, source),
            // Kubernetes injects a variable like this for every Service.
            None if name.ends_with("_PORT") && text.contains("://") => {}
            None => self.read_unknown_variable(name, text, source),
        }
    }

    fn read_unknown_variable(&mut self, name: &str, text: &str, source: &SettingSource) {
        // Deployments define their own variables by extending our names, as in `…_HOST_IP`, so that
        // is only a mistake for metadata.
        let is_metadata = |(key, _): &(&SettingKey, _)| key.spec.kind == ValueKind::KeyValue;
        let parent = setting_above(name, &['['])
            .or_else(|| setting_above(name, &['_', '.']).filter(is_metadata));
        match parent {
            Some((key, _)) => self.refuse_structure(key, source),
            None => {
                let unknown = UnknownName::new(name, text, source);
                self.leftovers.unknown.push(unknown);
            }
        }
    }
}

/// Returns whether this is a variable that Kubernetes injects for a Service, such as
/// `MANAGEMENT_SERVER_SERVICE_HOST` or `ZEEBE_GATEWAY_PORT_26500_TCP`.
fn is_service_link(name: &str) -> bool {
    let has_port = name.split_once("_PORT_").is_some_and(|(_, rest)| {
        let port = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        port.len() < rest.len()
            && ["_TCP", "_UDP", "_SCTP"]
                .iter()
                .any(|it| port.starts_with(it))
    });
    has_port || name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT")
}
