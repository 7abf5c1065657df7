//! [`load`]: reads the sources, resolves each setting, and validates the result.

use std::path::{self, Path};
use std::sync::Arc;

use crate::admin::AdminConfig;
use crate::diagnostic::{ConfigError, Diagnostic, Diagnostics};
use crate::lint::tls_typos;
use crate::schema::Setting;
use crate::settings::ResolvedSettings;
use crate::source::origin::{FilePosition, SettingSource};
use crate::source::placeholder::{EnvVars, PlaceholderResolver};
use crate::source::reader::{self, ConfigSourceReader, FlagValue, RawSettingValue};
use crate::source::yaml::YamlNode;
use crate::source::{flatten, spring, spring_json};
use crate::validate;
use crate::value::kind::ValueKind;
use phalanx_gossip::member::Role;
use phalanx_node::NodeConfig;

/// The result of [`load`].
#[derive(Clone, Debug)]
pub struct LoadedConfig {
    /// The configuration of the node.
    pub node: NodeConfig,
    /// The management port, unless it is off.
    pub admin: Option<AdminConfig>,
    /// Every value with its source.
    pub settings: ResolvedSettings,
    /// The warnings for the operator.
    pub warnings: Vec<Diagnostic>,
}

impl LoadedConfig {
    /// Returns warnings about files in the settings that do not exist on this machine. The node may
    /// be meant for another one.
    #[must_use]
    pub fn missing_files(&self) -> Vec<Diagnostic> {
        let has_tls = self.node.tls.is_some();
        let missing = |setting: &Setting| {
            let key = setting.key;
            let is_effective = has_tls || !key.needs_tls();
            if key.spec.kind != ValueKind::Path || !is_effective || !setting.is_set() {
                return None;
            }
            let file = path::absolute(setting.text()).unwrap_or_else(|_| setting.path());
            let text = format!("the file {} does not exist", file.display());
            (!file.exists()).then(|| Diagnostic::new(Some(key), &setting.source, text, ""))
        };
        self.settings.iter().filter_map(missing).collect()
    }
}

/// Reads the configuration of a node of `section` from `file` and `environment`. The environment
/// overrides the file.
///
/// Settings of the other section have no effect, but unknown names are errors in both.
///
/// # Errors
///
/// [`ConfigError`] if the file cannot be read or is not YAML, or with all wrong settings.
///
/// # Examples
///
/// ```
/// use phalanx_gossip::member::Role;
///
/// let environment = [("ZEEBE_BROKER_CLUSTER_NODEID".to_owned(), "2".to_owned())];
/// let loaded = phalanx_config::load(Role::Broker, None, environment.into_iter())?;
/// assert_eq!(loaded.node.member_id.unwrap().as_str(), "2");
/// assert_eq!(loaded.node.bind_port, 26_502);
/// # Ok::<(), phalanx_config::ConfigError>(())
/// ```
pub fn load(
    section: Role,
    file: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<LoadedConfig, ConfigError> {
    load_with_flags(section, file, environment, &[])
}

/// Like [`load`], but with flags of the command line, which override the environment.
///
/// # Errors
///
/// As [`load`].
pub fn load_with_flags(
    section: Role,
    file: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
    flags: &[FlagValue],
) -> Result<LoadedConfig, ConfigError> {
    let mut diagnostics = Diagnostics::default();
    let variables = environment.collect();
    let from_file = match file {
        Some(file) => read_file(section, file, &variables, &mut diagnostics)?,
        None => Vec::new(),
    };
    resolve(section, &from_file, &variables, flags, diagnostics)
}

/// Like [`load`], but from mappings that are anywhere in `file`. Later ones override earlier ones.
pub fn load_mappings(
    section: Role,
    file: &Path,
    mappings: &[&YamlNode],
    environment: impl Iterator<Item = (String, String)>,
) -> Result<LoadedConfig, ConfigError> {
    let mut diagnostics = Diagnostics::default();
    let variables = environment.collect();
    let file = Arc::from(file);
    let files: Vec<_> = mappings.iter().map(|root| (&file, *root)).collect();
    let from_file = read_trees(section, &files, &variables, &mut diagnostics);
    resolve(section, &from_file, &variables, &[], diagnostics)
}

fn resolve(
    section: Role,
    from_file: &[RawSettingValue],
    variables: &EnvVars,
    flags: &[FlagValue],
    mut diagnostics: Diagnostics,
) -> Result<LoadedConfig, ConfigError> {
    let from_variables = reader::read_variables(variables, section, &mut diagnostics);
    let from_json = read_json(section, variables, &mut diagnostics);
    let from_environment = reader::overlay(from_json, from_variables);
    let from_flags = reader::read_flags(flags, section, &mut diagnostics);
    // Unlike a blank variable, a blank flag does not give way to the next source.
    let has_flag = |raw: &RawSettingValue| from_flags.iter().any(|it| it.key.path == raw.key.path);
    let mut overrides = from_environment;
    overrides.retain(|raw| !has_flag(raw));
    overrides.extend(from_flags);
    let settings = ResolvedSettings::resolve(section, from_file, &overrides, &mut diagnostics);
    let tls_switch = settings.by_suffix(".security.enabled");
    tls_typos::report_typos(!tls_switch.source.is_default(), &mut diagnostics);
    validate::check_sources(section, &mut diagnostics);
    let source_warnings = diagnostics.warnings.len();
    let (node, admin) = validate::build_config(section, &settings, &mut diagnostics);
    let Diagnostics {
        errors,
        mut warnings,
        ..
    } = diagnostics;
    if errors.is_empty() {
        return Ok(LoadedConfig {
            node,
            admin,
            settings,
            warnings,
        });
    }
    // If a value is wrong, the checks used its default, so their warnings mean nothing.
    warnings.truncate(source_warnings);
    Err(ConfigError::Settings {
        problems: errors,
        warnings,
    })
}

/// Returns the environment of this process. Bytes that are not UTF-8 are replaced.
pub fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().map(|(name, value)| {
        let text = |part: std::ffi::OsString| part.to_string_lossy().into_owned();
        (text(name), text(value))
    })
}

/// Reads a file and the files that it imports.
fn read_file(
    section: Role,
    file: &Path,
    variables: &EnvVars,
    diagnostics: &mut Diagnostics,
) -> Result<Vec<RawSettingValue>, ConfigError> {
    let mut files = Vec::new();
    spring::read(file, variables, &mut files)?;
    diagnostics.files_read = files.iter().map(|(file, _)| Arc::clone(file)).collect();
    let read: Vec<_> = files.iter().map(|(file, root)| (file, root)).collect();
    let leaves = flatten::leaves(&files[0].1);
    let source = SettingSource::file(&files[0].0, FilePosition { line: 1, column: 1 });
    let wrong_file = |text: &str, remedy: &str| ConfigError::Settings {
        problems: vec![Diagnostic::new(None, &source, text, remedy)],
        warnings: Vec::new(),
    };
    if flatten::is_helm_or_manifest(&leaves) {
        return Err(wrong_file(
            "this is a file of values for Helm, or a manifest for Kubernetes",
            "use the file that the node gets, such as application.yaml in the ConfigMap",
        ));
    }
    let values = read_trees(section, &read, variables, diagnostics);
    let is_reported = !diagnostics.errors.is_empty() || !diagnostics.tls_requests.is_empty();
    if let Some(names) = flatten::names_if_unknown(&leaves).filter(|_| !is_reported) {
        let text = format!("it has no settings of Phalanx or Zeebe ({names})");
        return Err(wrong_file(&text, "is it the right file?"));
    }
    Ok(values)
}

/// Returns the settings of several trees. Later ones override earlier ones.
fn read_trees(
    section: Role,
    files: &[(&Arc<Path>, &YamlNode)],
    variables: &EnvVars,
    diagnostics: &mut Diagnostics,
) -> Vec<RawSettingValue> {
    let placeholders = PlaceholderResolver::new(variables, files.iter().map(|(_, root)| *root));
    files.iter().fold(Vec::new(), |base, (file, root)| {
        let source = |at| SettingSource::file(file, at);
        let reader = ConfigSourceReader::new(section, Some(&placeholders), diagnostics);
        reader::overlay(reader.read_tree(root, source), base)
    })
}

/// Returns the settings in the variable with JSON, which overrides other variables, as in Spring.
fn read_json(
    section: Role,
    variables: &EnvVars,
    diagnostics: &mut Diagnostics,
) -> Vec<RawSettingValue> {
    let Some((name, root)) = spring_json::parse(variables) else {
        return Vec::new();
    };
    let source = SettingSource::environment(name);
    let Ok(root) = root else {
        let problem = Diagnostic::new(None, &source, "not valid JSON", "");
        diagnostics.errors.push(problem);
        return Vec::new();
    };
    let placeholders = PlaceholderResolver::new(variables, []);
    let reader = ConfigSourceReader::new(section, Some(&placeholders), diagnostics);
    reader.read_tree(&root, |_| source.clone())
}
