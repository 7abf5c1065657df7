//! Reads settings from a YAML file.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::flatten::{self, NAME_LEN_MAX, ValueSyntax, YamlLeaf};
use super::layer::Layer;
use super::lookalike::{self, SPECIAL_SPACE, is_special_space};
use super::reader::{SourceReader, UnknownName, may_be_bare, setting_above};
use super::yaml::YamlNode;
use crate::origin::SettingSource;
use crate::schema::{self, SettingKey, SettingKeyMatch};
use crate::spelling::normalize;
use crate::value::kind::ValueKind;
use phalanx_common::{decode_text, read_limited};

const FILE_LEN_MAX: u64 = 16 << 20;

/// Reads a configuration or scenario file.
///
/// # Errors
///
/// Returns an error if the file can't be read or is larger than 16 MiB.
pub fn read_text(file: &Path) -> io::Result<String> {
    let bytes = read_limited(&File::open(file)?, FILE_LEN_MAX)?;
    Ok(decode_text(&bytes).to_string())
}

impl SourceReader<'_> {
    /// Reads the settings below `root`, which is part of `file`.
    pub(crate) fn read_tree(&mut self, file: &Path, root: &YamlNode) -> Layer {
        let file = Arc::from(file);
        let source_at = |at| SettingSource::file(&file, at);
        let leaves = flatten::leaves(root).unwrap_or_else(|at| {
            let text = format!("this key's full name is longer than {NAME_LEN_MAX} bytes");
            let remedy = "shorten or remove it";
            self.diagnostics.error(None, &source_at(at), text, remedy);
            Vec::new()
        });
        let settings = leaves
            .iter()
            .filter(|leaf| schema::find_key(&leaf.path).is_some() || mapping_entry(leaf).is_some());
        let used: BTreeSet<_> = settings.map(|leaf| leaf.at).collect();
        let mut entry_indices = 0..;
        for leaf in &leaves {
            // A shared block such as `x-security: &security` isn't misplaced if an alias brings it
            // to a setting.
            if used.contains(&leaf.at) && !is_under_own_root(&leaf.path) {
                continue;
            }
            let (source, name_source) = (source_at(leaf.at), source_at(leaf.name_at));
            // The keys in `{0, 1, 2}` would pass for the indices of blank elements.
            let is_bare_number =
                leaf.syntax == ValueSyntax::Null && leaf.key.parse::<usize>().is_ok();
            if schema::keys_below(&leaf.path).next().is_some() {
                self.check_section(leaf, &source);
            } else if let Some((key, name)) = mapping_entry(leaf) {
                let entry = UnknownName::new(&leaf.path, leaf.text, &name_source);
                self.leftovers.metadata_keys.push(entry);
                let index = key.is_read_by(self.role).then(|| entry_indices.next());
                let found = SettingKeyMatch {
                    index: index.flatten(),
                    ..SettingKeyMatch::of(key)
                };
                let pair = format!("{name}={}", leaf.text);
                self.read_value(found, &pair, ValueSyntax::Scalar, &source);
            } else if let Some(found) =
                schema::find(&leaf.path, self.role).filter(|_| !is_bare_number)
            {
                self.read_value(found, leaf.text, leaf.syntax, &source);
            } else {
                self.read_unknown_key(leaf, &name_source);
            }
        }
        self.take_layer()
    }

    fn read_unknown_key(&mut self, leaf: &YamlLeaf<'_>, source: &SettingSource) {
        let path = leaf.path.as_str();
        if (path.split(['.', ':'])).any(|part| part.starts_with(is_special_space)) {
            // What follows a colon is really the value, which may be a secret.
            let name = path.split_once(':').map_or(path, |(name, _)| name);
            let text = format!("unknown key {name}");
            self.diagnostics.error(None, source, text, SPECIAL_SPACE);
        } else if let Some((key, _)) = setting_above(path, &['.', '[']) {
            self.refuse_structure(key, source);
        } else {
            let unknown = UnknownName::new(path, leaf.text, source);
            self.leftovers.unknown.push(unknown);
        }
    }

    /// Checks a section that contains no keys. A blank one is treated like its settings.
    fn check_section(&mut self, leaf: &YamlLeaf<'_>, source: &SettingSource) {
        let path = leaf.path.as_str();
        if !leaf.text.trim().is_empty() {
            let name = if path.is_empty() { "the file" } else { path };
            let text = format!("{name} must contain keys, not a single value");
            let remedy = lookalike::cause(leaf.text).unwrap_or("expected key: value");
            return self.diagnostics.error(None, source, text, remedy);
        }
        let is_blank = matches!(leaf.syntax, ValueSyntax::Null | ValueSyntax::Scalar);
        let keys: Vec<_> = schema::keys_below(path)
            .filter(|key| key.is_read_by(self.role))
            .collect();
        if !is_blank || path.is_empty() || keys.iter().all(|key| may_be_bare(key, leaf.syntax)) {
            return;
        }
        let text = format!("{path} is empty");
        let remedy = "add its settings or remove the section";
        if keys.iter().all(|key| key.is_security_setting()) {
            self.diagnostics.error(None, source, text, remedy);
        } else {
            self.diagnostics.warning(None, source, text, remedy);
        }
    }
}

/// Returns whether a path is in one of the sections that settings are read from.
fn is_under_own_root(path: &str) -> bool {
    let path = normalize(path);
    let mut roots = [
        "zeebebroker",
        "zeebegateway",
        "camundacluster",
        "management",
    ]
    .iter();
    roots.any(|root| path.starts_with(root))
}

/// Returns the setting and the entry's key, if `leaf` is part of `metadata: {key: value}`.
fn mapping_entry<'l>(leaf: &'l YamlLeaf<'_>) -> Option<(&'static SettingKey, &'l str)> {
    let (key, rest) = setting_above(&leaf.path, &['.', '['])?;
    let name = rest.strip_prefix('.')?;
    let is_nested = name.len() > leaf.key.len();
    let is_index = name.parse::<usize>().is_ok() && leaf.text.contains('=');
    // YAML reads `{key:value}` as a key without a value.
    let lacks_space = leaf.syntax == ValueSyntax::Null && name.contains(':');
    let is_entry = key.spec.kind == ValueKind::KeyValue
        && matches!(leaf.syntax, ValueSyntax::Null | ValueSyntax::Scalar)
        && !is_nested
        && !name.contains(['=', '['])
        && !is_index
        && !lacks_space;
    (is_entry && !is_overindented(key, name)).then_some((key, name))
}

/// Returns whether `name` would be a setting, had it not been indented below `parent`.
fn is_overindented(parent: &SettingKey, name: &str) -> bool {
    /// Settings whose names are also everyday metadata keys.
    const EVERYDAY_NAMES: [&str; 4] = ["host", "port", "transport", "zone"];
    let ends = parent.path.match_indices('.').map(|(end, _)| end);
    let paths = ends
        .chain([0])
        .map(|end| format!("{}.{name}", &parent.path[..end]));
    let mut keys = paths.filter_map(|path| schema::find_key(&path));
    keys.any(|key| !EVERYDAY_NAMES.contains(&key.spec.name))
}
